// The school example's events and rules. A wallet can't be overdrawn, and a course has PLACES places. An enrolment
// schedules FeeOverdue, at which the worker's handler `freePlace` frees the place, unless the fee is paid first.
// A student's email is personal, so it is encrypted under a key of that student, which `forgetStudent` erases.
//
// Each rule reads through a view and returns events, which the client stores only if what was read hasn't changed. So
// `given` can test a rule without a server.

import { type Client, type Fold, type Handler, jsonCodec, type NewEvent, type Personal, type View } from "sierradb";

export type School =
  | { type: "Deposited" | "Received" | "Paid"; data: { amount: number } }
  | { type: "Enrolled" | "Expired" | "FeeOverdue"; data: Place }
  | { type: "FeePaid" }
  | { type: "Registered"; data: { email: Personal<string> } }
  | { type: "ForgetRequested" | "Forgotten"; data: { student: string } };

type Place = { student: string; course: string };
type Events = Promise<NewEvent<School>[]>;

/** Stores events as JSON. When a type's shape or name changes, its entry gets conversions or the older names. */
export const codec = jsonCodec<School>({
  Deposited: {},
  Received: {},
  Paid: {},
  Enrolled: {},
  Expired: {},
  FeeOverdue: {},
  FeePaid: {},
  Registered: { personal: ["email"] },
  ForgetRequested: {},
  Forgotten: {},
});

const PLACES = 2;
const FEE = 20;

export class Refused extends Error {}

export const balance: Fold<number, School> = {
  initialState: () => 0,
  evolve(sum, event) {
    switch (event.type) {
      case "Deposited":
      case "Received":
        return sum + event.data.amount;
      case "Paid":
        return sum - event.data.amount;
      default:
        return sum;
    }
  },
};

export async function pay(view: View<School>, student: string, amount: number): Promise<NewEvent<School>> {
  if ((await view.fold(`wallet-${student}`, balance)) < amount) throw new Refused(`${student} can't pay ${amount}`);
  return { stream: `wallet-${student}`, type: "Paid", data: { amount } };
}

export async function transfer(view: View<School>, source: string, target: string, amount: number): Events {
  return [await pay(view, source, amount), { stream: `wallet-${target}`, type: "Received", data: { amount } }];
}

export async function enrol(view: View<School>, place: Place, payWithinMs = 3 * 86_400_000): Events {
  const events = await view.read({ key: "school", tags: [`course:${place.course}`] });
  const taken = events.reduce((count, { type }) => count + (type === "Enrolled" ? 1 : -1), 0);
  if (taken >= PLACES) throw new Refused(`${place.course} is full`);
  return [
    placeEvent("Enrolled", place),
    { stream: deadlineOf(place), type: "FeeOverdue", data: place, due: { afterMs: payWithinMs } },
  ];
}

/** A schedule has the type `$scheduled`, and waits only while it is its stream's last event. So FeePaid cancels it. */
export async function payFee(view: View<School>, place: Place): Events {
  const stream = deadlineOf(place);
  if ((await view.read(stream)).at(-1)?.type !== "$scheduled") throw new Refused("it is paid, or too late");
  return [await pay(view, place.student, FEE), { stream, type: "FeePaid" }];
}

export const freePlace: Handler<School> = (_, event) =>
  event.type === "FeeOverdue" ? placeEvent("Expired", event.data) : [];

/** `forget` may be repeated, so it does no harm that a handler can run twice. */
export function forgetStudent(db: Client<School>): Handler<School> {
  return async (_, event) => {
    if (event.type !== "ForgetRequested") return [];
    await db.forget(event.data.student);
    return { stream: event.stream, type: "Forgotten", data: event.data };
  };
}

/** The hash tag in braces gives all places the partition key "school", whose streams the query in `enrol` reads. */
function placeEvent(type: "Enrolled" | "Expired", data: Place): NewEvent<School> {
  return { stream: `place-${data.student}-${data.course}{school}`, type, data, tags: [`course:${data.course}`] };
}

function deadlineOf({ student, course }: Place): string {
  return `deadline-${student}-${course}`;
}
