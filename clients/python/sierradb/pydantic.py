"""Lets pydantic's models have fields of the type Personal. Pydantic finds this through that class, and imports it.

Validation takes a Personal or an open form, and validates the value. `model_dump()` keeps the field opaque. A dump to
JSON works only within `Codec.encode`, and raises anywhere else, so that no log or HTTP reply gets a value."""

import typing
from typing import Any

from pydantic_core import ValidationError, core_schema

from .errors import MisuseError
from .forms import withhold
from .personal import Personal, converted
from .plain import personal_from


def schema_of(annotation: Any, handler: Any) -> Any:
    """Returns pydantic's schema for `Personal[T]`."""
    [kind] = typing.get_args(annotation) or [Any]
    inner = handler.generate_schema(kind)
    serialization = core_schema.wrap_serializer_function_ser_schema(serialize, schema=inner, info_arg=True)
    return core_schema.no_info_wrap_validator_function(validate, inner, serialization=serialization)


def validate(given: Any, validate_value: Any) -> Personal[Any]:
    """Validates a field. Pydantic's own error would quote the value, so only the kinds of its findings are told."""
    try:
        return converted(personal_from(given), validate_value)
    except ValidationError as error:
        kinds = sorted({finding["type"] for finding in error.errors()})
    raise MisuseError(f"the personal value is invalid: {', '.join(kinds)}. Give it the type that its field declares")


def serialize(personal: Any, serialize_value: Any, info: Any) -> Any:
    """Serialises a field. A model may have any object there, since pydantic doesn't validate assignments."""
    if not isinstance(personal, Personal):
        raise MisuseError(f"a field has a plain {type(personal).__name__}: wrap it, as in Personal(subject, value)")
    dumped = converted(personal, serialize_value)
    return withhold(dumped) if info.mode_is_json() else dumped
