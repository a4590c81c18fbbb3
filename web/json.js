// Lays out and splits JSON for the console, without changing what is stored. JSON.parse would change numbers, the order
// of keys and repeated keys, so it only validates here. The rest works on tokens, which are slices of the text.

export const isJson = text => {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
};

// Splits valid JSON into its strings, numbers, literals and punctuation.
function tokensOf(json) {
  const next = /["[\]{},:]|[-+.\w]+/g, tokens = [];
  for (let match; (match = next.exec(json));) {
    if (match[0] === "\"") {
      let end = match.index + 1;
      while (json[end] !== "\"") end += json[end] === "\\" ? 2 : 1;
      next.lastIndex = end + 1;
    }
    tokens.push(json.slice(match.index, next.lastIndex));
  }
  return tokens;
}

// Indents valid JSON, and returns it as [text, kind] parts. The kind is "key", "text", "number" (also for literals) or
// none. `depth` is the indentation of the first line.
export function indented(json, depth = 0) {
  const tokens = tokensOf(json), parts = [];
  tokens.forEach((token, i) => {
    const closes = "}]".includes(token), before = tokens[i - 1] ?? ":";
    const beginsLine = closes ? !"{[".includes(before) : "{[,".includes(before);
    if (closes) depth--;
    if (beginsLine) parts.push([`\n${"  ".repeat(Math.min(depth, 40))}`]);
    if ("{[".includes(token)) depth++;
    if (token[0] === "\"") parts.push([token, tokens[i + 1] === ":" ? "key" : "text"]);
    else parts.push([token, /^[-\w]/.test(token) && "number"]);
    if (token === ":") parts.push([" "]);
  });
  return parts;
}

// Returns an object's members as [[key, value], ...], both as JSON text, or null if the text is no JSON object.
export function membersOf(text) {
  if (!/^\s*\{/.test(text) || !isJson(text)) return null;
  const members = [];
  let depth = 0;
  for (const token of tokensOf(text).slice(1, -1)) {
    const last = members.at(-1);
    if (depth === 0 && (last === undefined || last.ended)) members.push({key: token, value: ""});
    else if (depth === 0 && token === ",") last.ended = true;
    else if (depth > 0 || token !== ":") last.value += token;
    depth += "{[".includes(token) - "}]".includes(token);
  }
  return members.map(({key, value}) => [key, value]);
}
