// Limits the time of a request that a call can do without, such as the read of a snapshot.

import type { Limits, Session } from "./session.js";
import { now } from "./waiting.js";

const OPTIONAL_SHARE = 0.25;

/** Returns the limits of such a request, which leave most of the remaining time to the rest of the call. */
export function optionalLimits(session: Session, limits: Limits): Limits {
  const { deadline = session.deadline() } = limits;
  const begun = now();
  return { ...limits, deadline: Math.min(begun + OPTIONAL_SHARE * (deadline - begun), deadline) };
}
