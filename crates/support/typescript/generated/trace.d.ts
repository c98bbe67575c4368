// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.

declare module "#json" {
  export type Digest = string;
  export type DropReason = "loss" | "partition" | "connection" | "crash";
  export type EventId = { host: HostId, seq: number };
  export type HostId = number;
  export type MessageId = { host: HostId, number: number };
  export type Role = "leader" | "candidate" | "follower";
  export type ScenarioTime = number;
}
