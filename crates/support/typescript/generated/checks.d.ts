// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.

declare module "#json" {
  export type Certificate = { operations?: Array<number>, nodes?: Array<HostId>, terms?: Array<number>, messages?:
    Array<MessageId>, since_ns?: ScenarioTime | null, at_ns?: ScenarioTime | null, event?: EventId | null, is_latent?:
    boolean } & FindingText;
  export type CheckName = "linearizability" | "lost_write" | "split_brain" | "liveness" | "convergence" |
    "election_safety" | "log_matching" | "leader_completeness" | "state_machine_safety" | "committed_immutable" |
    "monotonic" | "commit_quorum" | "log_durability" | "exactly_once" | "read_index" | "lease_exclusivity" |
    "snapshot_agreement" | "panic" | "service" | "catch_up" | "storage_contract" | "version_quorum" |
    "connected_majority" | "assertion" | "reported_state" | "valid_response" | "fault_coverage" | "determinism" |
    "membership" | "reconfiguration";
  export type FindingText = { explanation: string, symptom?: string };
  export type Verdict = "pass" | "violation" | "inconclusive";
  export type Violation = { check: CheckName, certificate: Certificate };
}
