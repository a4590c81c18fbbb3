// Dumps and loads the state of the driver's fold, a list of payloads, and goes wrong where a payload asks for it. The
// driver uses these functions for the schema "faulty".

import type { Snapshots } from "../src/index.js";

/** Throws for "undumpable", also empties its argument for "spoiled", recurses for "endless", and omits "lossy". */
function dump(state: string[]): string[] {
  if (state.includes("spoiled")) throw new Error(`${state.splice(0)}`);
  if (state.includes("undumpable")) throw Object.create(null);
  return state.includes("endless") ? dump(state) : state.filter((text) => text !== "lossy");
}

/** Throws for "unloadable". It checks nothing else, so the fold may get a state that isn't a list. */
function load(json: unknown): string[] {
  if (`${json}`.includes("unloadable")) throw new Error("unloadable");
  return json as string[];
}

export const faulty: Pick<Snapshots<string[]>, "dump" | "load"> = { dump, load };
