// The data that Rust embeds in a report, as far as the viewer reads it. `html/viewer_data.rs` writes it.

/** Runs of one schedule. Only the report of a single run has a log and an explanation. */
export interface PageData {
  scenario: ScenarioData;
  faults: FaultData[];
  comparison: { availability: Difference | null; safety: Difference | null } | null;
  systems: RunData[];
  log?: LogLine[];
  explanation?: Explanation;
}

export interface ScenarioData {
  name: string;
  title: string;
  duration_ns: number;
  sites: Site[];
  names?: { clients: string[]; keys: string[] };
  /** Set if the workload is a sale of seats. */
  sale: unknown;
}

export interface Site {
  name: string;
  nodes: number[];
  /** The host that all clients of the site share. */
  client_host: number | null;
  clients: number[];
  standby: boolean;
}

export type DirectedLink = [from: number, to: number];

export interface FaultData {
  name: string;
  kind: string;
  text: string;
  from_ns: number;
  until_ns: number | null;
  is_partition: boolean;
  flaps: [ns: number, isPartitioned: number][];
  target: string | null;
  links: DirectedLink[];
}

/** The first operation whose result differs between the systems. */
export interface Difference {
  operation: number;
  sentence: string;
}

export interface RunData {
  outcome: Outcome;
  because: string | null;
  /** Whether each violation of the outcome is one of safety. */
  safety_checks: boolean[];
  /** The names of the hosts, by number. */
  names: string[];
  nodes: number;
  /** The node and links of each fault that targets a role. */
  resolved: { fault: number; host: number; links: DirectedLink[] }[];
  events: EncodedEvents;
  operations: EncodedTable;
  spans: RequestSpanTable;
  overlaps: { from_ns: number; until_ns: number; nodes: number[] }[];
  split_brains: { from_ns: number; until_ns: number; nodes: number[] }[];
}

/** `RunOutcome` in Rust. */
export interface Outcome {
  system: string;
  verdict: "pass" | "violation" | "inconclusive";
  violations: Violation[];
  inconclusive: string[];
  digest: string;
  acked: number;
  unknown: number;
  lost_acked_writes: number;
  conflicting_acks: number;
  recovered_ms: number | null;
}

export interface Violation {
  check: string;
  certificate: Certificate;
}

export interface Certificate {
  explanation: string;
  operations?: number[];
  nodes?: number[];
  messages?: { host: number; number: number }[];
  since_ns?: number;
  at_ns?: number;
}

/** A table of `columnar_encoding/`. */
export interface EncodedTable {
  rows: number;
  columns: Record<string, EncodedColumn>;
}

/** Indexes into a dictionary, or deltas. */
export type EncodedColumn =
  { texts: (number | null)[]; dictionary: string[] } | { numbers: (number | null)[] } | { hashes: (number | null)[] };

export interface EncodedEvents {
  unit_ns: number;
  /** Deltas, in multiples of `unit_ns`. */
  t: number[];
  host: number[];
  /** Indexes into `kinds`. */
  kind: number[];
  kinds: { name: string; template: string }[];
  tables: Record<string, EncodedTable>;
}

export type Role = "leader" | "candidate" | "follower";
export type DropReason = "loss" | "partition" | "connection" | "crash";

/** The columns of events and operations that hold text. The others that the viewer names hold numbers. */
interface TextColumns {
  class: string;
  fields: string;
  label: string;
  op: "get" | "put" | "delete" | "cas";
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

export type SpanCategory = "distance" | "queueing" | "processing" | "transfer" | "lost" | "idle";

export interface RequestSpanTable {
  span_kinds: [category: SpanCategory, description: string][];
  /** Times are in microseconds, and a negative value is unknown. */
  rows: [at: number, ended: number, served: number, ...kindsAndDurations: number[]][];
}

/** `LogEntry` in Rust. */
export interface LogLine {
  t_ns: number;
  kind: "fault" | "node" | "output" | "attempt" | "evidence" | "violation";
  host: number | null;
  source: string;
  text: string;
}

export interface Explanation {
  rule: string;
  steps: { t_ns: number; actor: string; text: string; is_evidence: boolean }[];
  omitted: string | null;
  logs: LogTable | null;
}

export interface LogTable {
  caption: string;
  rows: string[][];
}
