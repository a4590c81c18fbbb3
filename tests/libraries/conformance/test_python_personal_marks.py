"""Tests that a bare value is refused wherever an annotation says Personal, however the object was built and dumped."""

import dataclasses
import json
import typing
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from types import SimpleNamespace
from typing import TYPE_CHECKING, Annotated, Any, Generic, Literal, NamedTuple, NewType, TypeVar

import pydantic
import pytest
import typing_extensions
from personal import SECRET, VALUE
from sierradb import Client, Codec, Event, Personal
from sierradb.personal import secret_in_use
from sierradb.plain import to_plain
from typing_extensions import TypeAliasType

if TYPE_CHECKING:
    from collections import deque

    Hidden = Personal[str]

T = TypeVar("T")
NAME = Personal("c1", VALUE)
Email = TypeAliasType("Email", Personal[str])
Secret = TypeAliasType("Secret", Personal[T], type_params=(T,))
Many = TypeAliasType("Many", list[T], type_params=(T,))
Tree = TypeAliasType("Tree", "Personal[str] | list[Tree]")
Phone = NewType("Phone", Personal[str])
Json = typing.Union[int, list["Json"]]  # noqa: UP007


class Contact(typing_extensions.TypedDict):
    name: typing_extensions.ReadOnly[typing_extensions.NotRequired[Personal[str]]]


class Slot(typing_extensions.TypedDict, Generic[T]):
    name: T


class Pair(NamedTuple):
    number: int
    name: Personal[str]


@dataclass
class Base:
    pass


@dataclass
class Named(Base):
    name: Personal[str]


@dataclass
class Firm:
    name: str


@dataclass
class Box(Generic[T]):
    name: "T"


@dataclass
class NameBox(Box[Personal[str]]):
    pass


@dataclass
class Nest(Generic[T]):
    inner: "Nest[list[T]] | None" = None


class Names(list[Personal[str]]):
    pass


class Inner(pydantic.BaseModel):
    name: Personal[str] = pydantic.Field(alias="called")


class Outer(pydantic.BaseModel, Generic[T]):
    inner: T


def as_dict(name: Any) -> dict[str, Any]:
    return {"name": name}


def as_list(name: Any) -> list[Any]:
    return [name]


def itself(name: Any) -> Any:
    return name


# Each annotation comes with a function that puts a name into its personal place.
PLACES = [
    (Contact, as_dict), (Slot[Personal[str]], as_dict), (Named, as_dict), (Named | None, as_dict),
    (Named | Firm, as_dict), (Named | Firm, Named), (Named, lambda name: SimpleNamespace(name=name)),
    (Named, lambda name: {"alias": name}), (Named, Firm), (Named, as_list), (Named, itself), (Base, Named),
    (Any, Named), (Any, lambda name: {"a": [Pair(1, name)]}), (Pair, lambda name: (1, name)), (Pair, as_dict),
    (Email, itself), (Secret[str], itself), (Many[Email], as_list), (Tree, itself), (Phone, itself),
    (Annotated[Email | None, "note"], itself), (Box[Email], Box), (Box[Email], as_dict), (NameBox, NameBox),
    (NameBox, as_dict), (Names, as_list), (Sequence[Named], lambda name: (as_dict(name),)),
    (Mapping[str, Contact], lambda name: {VALUE: as_dict(name)}), (tuple[Email, ...], lambda name: [NAME, name]),
    (list[Email], itself), (list[Email] | str, as_list), (Inner, lambda name: {"called": name}),
    (Outer[Personal[str]], lambda name: {"inner": name}), ("absent.Personal[str]", itself),
    ("tuple[Absent, Personal[str]]", lambda name: (1, name)), ("Absent[Personal[str]] | None", as_list),
    (TypeVar("Bound", bound=Personal[str]), itself),
]


def class_with(kind: Any) -> Any:
    return dataclass(type("Made", (), {"__annotations__": {"field": kind}, "__module__": __name__}))


@pytest.mark.parametrize("dump", [to_plain, dataclasses.asdict])
def test_each_personal_place_takes_a_personal_and_no_bare_value(dump: Any) -> None:
    for kind, build in PLACES:
        made = class_with(kind)
        codec = Codec(made, dump=dump, reads_back=False)
        codec.encode("s", made(build(NAME)))
        with pytest.raises(TypeError, match="wrap it") as caught:
            print(kind, codec.encode("s", made(build(VALUE))))
        assert VALUE not in str(caught.value)


def test_a_container_that_only_a_type_checker_knows_hides_no_personal() -> None:
    @dataclass
    class Queued:
        names: deque[Email]

    codec = Codec(Queued, dump=dataclasses.asdict, reads_back=False)
    codec.encode("s", Queued([NAME]))
    with pytest.raises(TypeError, match="wrap it"):
        codec.encode("s", Queued([VALUE]))


def test_other_alternatives_and_recursive_types_are_no_obstacle() -> None:
    for kind, value in [(Named | Firm, Firm("a")), (Named | str, "a"), (Named | Literal["Personal"], "Personal"),
                        (list[Email] | str, "a"), (Json, [[1]]), (Nest[int], Nest(Nest())), (Box[str], Box("a")),
                        (Contact, {}), (Contact | dict[str, int], {"a": 1}), (Named, None)]:
        made = class_with(kind)
        for dump in to_plain, dataclasses.asdict:
            assert Codec(made, dump=dump, reads_back=False).encode("s", made(value)).payload == {
                "field": to_plain(value)}


def test_an_alias_of_personal_is_read_back() -> None:
    for kind in Email, Phone:
        made = class_with(kind)
        codec = Codec(made)
        assert codec.decode(Event.of(codec.encode("s", made(NAME)))) == made(NAME)


def test_a_model_s_unvalidated_copy_is_refused() -> None:
    kind = Outer[Inner]
    copied = kind(inner=Inner(called=NAME)).model_copy(update={"inner": {"name": VALUE}})
    with pytest.raises(TypeError, match=r"inner\.name has a plain str"):
        Codec(kind, dump=kind.model_dump, reads_back=False).encode("s", copied)


@pytest.mark.parametrize("finish", [itself, json.dumps])
def test_the_dumped_data_is_judged_too(finish: Any) -> None:
    """Nothing can look into an iterator before the dump does."""
    made = class_with(Iterable[Personal[str]])
    codec = Codec(made, dump=lambda one: finish({"Field": list(one.field)}), reads_back=False)
    with pytest.raises(TypeError, match="wrap it"):
        codec.encode("s", made(iter([VALUE])))


def test_an_unknown_name_gets_one_warning_where_personal_fields_are_in_use(caplog: pytest.LogCaptureFixture) -> None:
    @dataclass
    class Registered:
        email: "Hidden"

    codec = Codec(Registered, dump=dataclasses.asdict, reads_back=False)
    secret_in_use.clear()
    codec.encode("s", Registered(VALUE))
    Client(secrets=[SECRET]).close()
    codec.encode("s", Registered(NAME))
    assert not caplog.messages
    for _ in range(2):
        codec.encode("s", Registered(VALUE))
    assert ["Registered.email" in message and VALUE not in message for message in caplog.messages] == [True]
