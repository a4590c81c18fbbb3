// Draws nested values, odd names and odd spellings of JSON from a seed, for the property tests of personal fields.

const NAMES = [
  "a",
  "to",
  "value",
  "",
  "$",
  "$personality",
  "sealed_version",
  "__proto__",
  "0",
  'q"',
  "\\",
  "é🙂",
  ":,}",
];
const STRINGS = [...NAMES, "$personal", "$sealed", '{"$personal":"c1","value":1}', '\\"', "\u2028\0", "\\u0024", "]["];

export class Drawing {
  #state: number;

  constructor(seed: number) {
    this.#state = seed;
  }

  /** Returns an integer below `end`, from a linear congruential generator's high bits. */
  below(end: number): number {
    this.#state = (Math.imul(this.#state, 1664525) + 1013904223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * end);
  }

  oneOf<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)] as T;
  }

  /** Returns JSON data, in which `special` makes about a third of the leaves. */
  value(depth: number, special?: () => unknown): unknown {
    const items = () => Array.from({ length: this.below(4) }, () => this.value(depth - 1, special));
    const kind = depth ? this.below(4) : 0;
    if (kind === 1) return items();
    if (kind > 1) return Object.fromEntries(items().map((item) => [this.oneOf(NAMES), item]));
    if (special && !this.below(3)) return special();
    return this.oneOf([this.oneOf(STRINGS), this.below(2000) / 8 - 100, null, true, false]);
  }

  /** Writes JSON data with any spacing, escapes and order of members. */
  spelling(json: unknown): string {
    const spaced = (text: string) => this.#space() + text + this.#space();
    if (typeof json === "string") return spaced(`"${[...json].map((letter) => this.#letter(letter)).join("")}"`);
    if (typeof json !== "object" || json === null) return spaced(JSON.stringify(json));
    if (Array.isArray(json)) return spaced(`[${spaced(json.map((item) => this.spelling(item)).join())}]`);
    const members = Object.entries(json).map(([name, value]) => `${this.spelling(name)}:${this.spelling(value)}`);
    return spaced(`{${spaced((this.below(2) ? members : members.reverse()).join())}}`);
  }

  #space(): string {
    return this.oneOf(["", "", "", " ", "\n\t", "\r"]);
  }

  #letter(letter: string): string {
    if (letter.length > 1 || this.below(6)) return JSON.stringify(letter).slice(1, -1);
    const hex = letter.charCodeAt(0).toString(16).padStart(4, "0");
    return `\\u${this.below(2) ? hex : hex.toUpperCase()}`;
  }
}
