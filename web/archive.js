// The archive, as `cluster status` tells it: its cut, its lag, its recovery point, and what needs an operator.

import {node} from "./node.js";
import {clockSeconds, make, seconds} from "./parts.js";

const POSITION_FLOOR = 1n << 57n, POSITIONS_PER_MS = 1000000n;

function cut({position}) {
  if (position == null) return "no consistent cut yet";
  if (BigInt(position) < POSITION_FLOOR) return "no events yet";
  return `events up to ${clockSeconds(Number(BigInt(position) / POSITIONS_PER_MS))}`;
}

const duration = ms => seconds(Math.max(ms, 1000) / 1000);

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

export function archiveNotes() {
  const {errors = [], unshipped = []} = node.cluster?.archive ?? {};
  const texts = unshipped.length > 0 ? [...errors, `no node ships these buckets: ${unshipped.join(", ")}`] : errors;
  return texts.map(text => make("p.advice", make("span.sign.soon"), make("span", `Archive: ${text}`)));
}
