// The views that `phone_api.rs` and `teacher_api.rs` send. Each type has its Rust name.

export type RoundPhase = "joining" | "selling" | "closing" | "closed" | "replaying" | "compared";

export interface PhoneView {
  name: string;
  side: string;
  phase: RoundPhase;
  plays: boolean;
  seat: string | null;
  outcome: OutcomeView | null;
  receipts: Receipt[];
  raft: string[] | null;
}

export type OutcomeView = { how: "asking" | "yours" | "unknown" } | { how: "sold"; to: string | null };

export interface Receipt {
  seat: string;
  /** The owner according to the servers. */
  list: string | null;
  is_good: boolean;
}

export interface TeacherView {
  phase: RoundPhase;
  number: number;
  length_s: number;
  left_s: number;
  seat: string | null;
  holders: string[];
  is_partitioned: boolean;
  servers: ServerStatus[];
  players: PlayerView[];
  twice: DoubleBooking[];
  sheet: ResultRow[];
  max_severity: "none" | "crashed" | "partitioned" | "no_majority";
}

export interface ServerStatus {
  name: string;
  side: number;
  is_up: boolean;
  leads: boolean;
}

export interface PlayerView {
  id: number;
  name: string;
  side: number;
  key: string | null;
  is_bot: boolean;
  outcome: string | null;
}

export interface DoubleBooking {
  seat: string;
  names: string[];
}

export interface ResultRow {
  seat: string;
  runs: SeatResult[];
}

export interface SeatResult {
  receipts: string[];
  /** The owner according to the servers. */
  list: string | null;
  waited: string[];
}
