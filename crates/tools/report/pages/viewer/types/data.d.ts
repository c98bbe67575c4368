// The parts of a report's data whose types cannot be generated from Rust. The module `#json` has the others.

import type { DropReason, FaultData, Role } from "#json";

export type DirectedLink = FaultData["links"][number];

/** The columns of events and operations that hold text. The others that the viewer names hold numbers. */
interface TextColumns {
  class: string;
  fields: string;
  label: string;
  op: "get" | "put" | "delete" | "cas" | "update";
  reason: DropReason;
  request: string;
  response: string;
  result: "value" | "done" | "swapped" | "mismatch" | "unmatched";
  role: Role;
  status: "ok" | "fail" | "info";
}

/** The value in the column `Name`. */
export type Cell<Name extends string> = Name extends keyof TextColumns
  ? TextColumns[Name]
  : string extends Name
    ? string | number
    : number;
