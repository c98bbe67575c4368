// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.

declare module "#json" {
  export type CheckedQuestion = { choices: Array<string>, answer: number };
  export type CheckedSlide = { heading: string, question: CheckedQuestion | null, runs: Array<number>, picture: Picture,
    from_ns: ScenarioTime, until_ns: ScenarioTime, text: string, notes: string, notes_table: Array<Array<string>> };
  export type ColumnTable = { rows: number, columns: { [key in string]: EncodedColumn } };
  export type ComparisonData = { as_expected: boolean, availability: DifferenceData | null, safety: DifferenceData |
    null };
  export type DifferenceData = { operation: number, sentence: string };
  export type EncodedColumn = { numbers: Array<number | null> } | { hashes: Array<number | null> } | { texts:
    Array<number | null>, dictionary: Array<string> };
  export type EventData = { unit_ns: number, t: Array<number>, host: Array<number>, kind: Array<number>, kinds:
    Array<NamedTemplate>, tables: { [key in string]: ColumnTable } };
  export type Explanation = { rule: string, steps: Array<ExplanationStep>, omitted: string | null, logs: LogTable | null
    };
  export type ExplanationStep = { t_ns: ScenarioTime, actor: string, text: string, is_evidence: boolean };
  export type FaultData = { name: string, kind: string, text: string, from_ns: ScenarioTime, until_ns: ScenarioTime |
    null, is_partition: boolean, flaps: Array<[number, number]>, target: string | null, links: Array<[HostId, HostId]>
    };
  export type Layer = "logs" | "copies" | "heartbeats" | "timers" | "votes" | "terms";
  export type LogEntry = { t_ns: ScenarioTime, kind: LogKind, host: HostId | null, source: string, text: string };
  export type LogKind = "fault" | "node" | "output" | "attempt" | "evidence" | "violation";
  export type LogTable = { caption: string, rows: Array<Array<string>> };
  export type NamedTemplate = { name: string, template: string };
  export type OutcomeSummary = { system: string, verdict: Verdict, violations: Array<Violation>, inconclusive:
    Array<string>, digest: Digest, acked: number, unknown: number, lost_acked_writes: number, conflicting_acks: number,
    recovered_ms: number | null };
  export type OverlapData = { from_ns: ScenarioTime, until_ns: ScenarioTime, nodes: Array<HostId> };
  export type PageData = { scenario: ScenarioData, faults: Array<FaultData>, comparison: ComparisonData | null, systems:
    Array<RunData>, log?: Array<LogEntry>, explanation?: Explanation };
  export type Picture = { layers: Array<Layer> | null, focus: Array<string>, groups: { [key in string]: Array<string> }
    };
  export type Presentation = { title: string, runs: Array<ShownRun>, slides: Array<CheckedSlide> };
  export type RequestSpanTable = { span_kinds: Array<[SpanKind, string]>, rows: Array<Array<number>> };
  export type ResolvedFault = { fault: number, host: HostId, links: Array<[HostId, HostId]> };
  export type RunData = { outcome: OutcomeSummary, because: string | null, as_expected: boolean, safety_checks:
    Array<boolean>, names: Array<string>, nodes: number, leader_name: string, resolved: Array<ResolvedFault>, events:
    EventData, operations: ColumnTable, spans: RequestSpanTable, overlaps: Array<OverlapData>, split_brains:
    Array<OverlapData> };
  export type ScenarioData = { name: string, title: string, description: string, duration_ns: number, heartbeat_ms:
    number, sites: Array<SiteData>, names: DisplayNames, sale: boolean };
  export type ShownRun = { name: string, title: string, data: string };
  export type SiteData = { name: string, nodes: Array<HostId>, client_host: HostId | null, clients: Array<number>,
    witness: boolean, standby: boolean };
  export type SpanKind = "distance" | "queueing" | "processing" | "transfer" | "lost" | "idle";
}
