// The console's dialog that appends one event to a stream, with EAPPEND and an expected version.
//
// A version counts the stream's events from 0. The server refuses a wrong one with WRONGVER. `make("p.wrong", ...)`
// builds an element with that tag and class.

import {isJson} from "./json.js";
import {pairs, run} from "./node.js";
import {make, typedTags, visible} from "./parts.js";

const BYTES_MAX = 60000;  // for the whole command: the console takes no larger requests

// Opens the dialog. `version` is the stream's last one, or null if it has none. done(stream) is called when the event
// is stored.
export function write(stream, version, done) {
  const plain = {autocomplete: "off", spellcheck: "false"};
  const field = (label, control, hint) => make("label", label, control, hint && make("small", hint));
  const kind = make("span"), wrong = make("p.wrong", {role: "alert"}), store = make("button", "Append");
  const form = make("form", make("h2", "Append an event"),
    make("div.two",
      field("Stream", make("input", {...plain, name: "stream", value: stream, required: true, autofocus: !stream})),
      field("Event type",
        make(
          "input", {...plain, name: "event", placeholder: "OrderPaid", required: true, autofocus: Boolean(stream)}))),
    field("Payload", make("textarea", {...plain, name: "payload", rows: 4, placeholder: "{\"amount\": 12.50}"}), kind),
    field("Metadata", make("textarea", {...plain, name: "metadata", rows: 1})),
    field("Tags", make("input", {...plain, name: "tags", placeholder: "customer:42, shop:oslo"})),
    field("Expected version",
      make("input",
        {...plain, name: "expected", value: version ?? "empty", required: true, pattern: "\\d+|any|exists|empty"}),
      "The stream's current version, or empty, exists or any. If it doesn't match, nothing is stored."),
    wrong,
    make("div.buttons", make("small", "An event can't be edited afterwards."),
      make("button.quiet", {type: "button", onclick: () => dialog.close()}, "Cancel"), store));
  const dialog = make("dialog.write", {"aria-label": "Append an event"}, form);

  // The idempotency key changes only with the event, so that is stored once, however often it is submitted.
  let token;
  form.oninput = edit => {
    if (edit?.target.name === "expected") return;
    const {value} = form.elements.payload;
    token = crypto.getRandomValues(new Uint32Array(4)).join("-");
    kind.textContent =
      value === "" || isJson(value) ? "It is stored exactly as typed." : "This isn't JSON: it is stored as text.";
  };
  form.onsubmit = async event => {
    event.preventDefault();
    store.disabled = true;
    try {
      await append(form.elements, token);
      dialog.close();
      done(form.elements.stream.value);
    } catch (error) {
      wrong.textContent = visible(explain(error.message));
    }
    store.disabled = false;
  };
  form.oninput();
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

async function append({stream, event, payload, metadata, tags, expected}, token) {
  const command = [
    "EAPPEND", stream.value, event.value, "EXPECTED_VERSION", expected.value, "IDEMPOTENCY_KEY", token, "PAYLOAD",
    payload.value, "METADATA", metadata.value, "TAGS", typedTags(tags.value)
  ];
  if (new Blob([JSON.stringify(command)]).size > BYTES_MAX)
    throw new Error("This is too large for the console. Use `sierradb append`.");
  return pairs(await run(...command));
}

// Rewords an error. `run` describes a lack of permission as one to read (%R~), but an append needs one to write.
function explain(error) {
  if (error.startsWith("INVALIDARG ")) return error.replace("INVALIDARG", "Nothing was stored:");
  const [, current] = error.match(/^WRONGVER current stream version is (\S+)/) ?? [];
  if (current === undefined) return error.replace("to see this", "to store this").replace("%R~", "%W~");
  const why = /\d/.test(current) ? `the stream's current version is ${current}` : "the stream is empty";
  return `Nothing was stored: ${why}.`;
}
