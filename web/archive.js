// Shows the state of the archive, the cluster's continuous backup, on the console's Overview screen.
//
// The data is `node.cluster.archive`, from the cluster status that the page polls; it is absent without an archive. The
// cut is the position in the global order up to which the archive is consistent across all buckets (shards).

import {node} from "./node.js";
import {clockSeconds, make, seconds} from "./parts.js";

// A position is about the nanoseconds since 1970 at which its event was stored. No stored one is below the floor.
const POSITION_FLOOR = 1n << 57n, POSITIONS_PER_MS = 1000000n;

function cut({position}) {
  if (position == null) return "no consistent cut yet";
  if (BigInt(position) < POSITION_FLOOR) return "no events yet";
  return `events up to ${clockSeconds(Number(BigInt(position) / POSITIONS_PER_MS))}`;
}

const duration = ms => seconds(Math.max(ms, 1000) / 1000);

// The recovery point is the newest moment that a restore would reach. If there is none, `no_backup_ms` says for how
// long, and `upload_ms` estimates the rest of the first upload.
function recoveryPoint({recovery_point_age_ms: age, no_backup_ms: none, upload_ms: upload, errors}) {
  if (age != null) return `${duration(age)} old`;
  if (none == null) return "not known";
  if (errors.length > 0) return `no backup, for ${duration(none)}`;
  return upload > 0 ? `no backup yet, about ${duration(upload)} to go` : "no backup yet";
}

export function archiveFacts() {
  const archive = node.cluster?.archive;
  if (!archive) return [];
  return [
    ["Archive", cut(archive)], ["Archive lag", archive.lag_ms > 0 ? seconds(archive.lag_ms / 1000) : "none"],
    ["Recovery point", recoveryPoint(archive)]
  ];
}

// Returns a paragraph for each error, and one for the buckets whose logs no node uploads. `make("p.advice", ...)`
// builds an element with that tag and class.
export function archiveNotes() {
  const {errors = [], unshipped = []} = node.cluster?.archive ?? {};
  const texts = unshipped.length > 0 ? [...errors, `no node ships these buckets: ${unshipped.join(", ")}`] : errors;
  return texts.map(text => make("p.advice", make("span.sign.soon"), make("span", `Archive: ${text}`)));
}
