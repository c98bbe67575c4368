// The results of a lesson as Rust sends them. Each type has the name of its Rust struct.

import type { RequestSpanTable } from "#viewer/types/data.d.ts";

export interface LessonRunsView {
  claims: CheckedClaim[];
  variants: VariantRunView[];
  until_us: number;
}

export interface VariantRunView {
  name: string;
  description: string;
  naive: boolean;
  evidence: EvidenceChart[];
  spans: RequestSpanTable;
}

export interface CheckedClaim {
  name: string;
  statement: string | null;
  variant: string;
  predicted: number;
  measured: number | null;
  unit: string;
  tolerance: number;
  holds: boolean;
  rationale: string;
}

export interface EvidenceChart {
  title: string;
  x_axis_name: string;
  labels: string[];
  is_timeline: boolean;
  series: ChartSeries[];
  table: { header: string[]; rows: string[][] };
}

export interface ChartSeries {
  name: string;
  unit: string;
  values: (number | null)[];
}
