// The state of the playground's page.

import type {
  AddedWrite,
  GradedChoice,
  PlanResponse,
  PlaygroundRunConfig,
  Purchase,
  RunResponse,
  SiteConfig,
} from "#json";
import type { DiagramTarget } from "#viewer/types/cluster_diagram.d.ts";
import type { Run } from "#viewer/types/model.d.ts";
import type { RaftPosition } from "#viewer/types/raft.d.ts";
import type { CaseProgress, FaultFields, RunRequest, ScheduledFault } from "./engine.d.ts";

/** A scenario and the user's edits. A field that was not edited is null. */
export interface RunConfig {
  plan: PlanResponse;
  toml?: string;
  seed: string;
  systems: string[];
  title: string | null;
  sites: SiteConfig[] | null;
  faults: ScheduledFault[] | null;
  purchases: Purchase[] | null;
  writes: AddedWrite[] | null;
  duration_ms: number | null;
  fork: { at_ms: number; original: RunRequest } | null;
}

export type ConfigEdit = (config: RunConfig) => RunConfig;

export interface EditAction {
  label: string;
  edit: ConfigEdit;
}

export interface RaftAction extends EditAction {
  outcome: string;
  /** The time of the fork. */
  ms?: number;
}

export interface FaultTemplate {
  label: string;
  fault(...targets: string[]): FaultFields;
}

export interface ShareLink extends Partial<PlaygroundRunConfig> {
  seed?: string;
  systems?: string[];
  t?: number;
}

export interface StoredRun {
  config: RunConfig;
  answer: RunResponse;
  url: string;
  file: string;
  duration: number | null;
  link: string;
}

/** The contents of `opening.json`. */
export interface RecordedRun {
  title: string;
  link: string;
  answer: RunResponse;
}

/** How the run player and the Raft view first show a run. */
export interface DisplayOptions {
  t?: number | null;
  autoplay?: boolean;
  isAsking?: boolean;
  seat?: number;
  isAlreadyShown?: boolean;
  raft?: RaftPosition | null;
  status?: string;
}

export interface RunPlayerOptions {
  /** Returns the actions on a node or link at the time `ms`. */
  getActions(run: Run, target: DiagramTarget, ms: number): EditAction[];
  /** Called when the user changes the run from the time `ms` on. */
  onEdit(edit: ConfigEdit, ms: number): void;
  /** Called whenever playback or seeking stops. */
  onSeek(): void;
}

export type AdvanceCase = (progress: CaseProgress, focusId: string) => void;

export interface Decision {
  id: string;
  title: string;
  prompt?: string;
  choices: string[];
  verdict?: GradedChoice | null;
  ran?: string;
  button: string;
  decide(choice: string): void;
}

/** The elements of `index.html` whose specific types matter, by ID. */
export interface PlaygroundElements {
  "copy-link": HTMLButtonElement;
  "crash-leader": HTMLButtonElement;
  open: HTMLInputElement;
  "open-raft": HTMLButtonElement;
  page: HTMLIFrameElement;
  run: HTMLButtonElement;
  scenario: HTMLSelectElement;
  seed: HTMLInputElement;
  whole: HTMLAnchorElement;
}
