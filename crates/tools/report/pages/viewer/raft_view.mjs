// The Raft view: the nodes, logs and messages of a run, one step at a time. The viewer and the playground both use it.

import { ClusterView } from "#viewer/cluster_view.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { formatCheckName, formatSeconds } from "#viewer/format.mjs";
import { FrameLoop } from "#viewer/playback.mjs";
import { PlayerBar } from "#viewer/player_bar.mjs";
import { buildStepDiagram, groupRpcsByLink, isDroppedAt } from "#viewer/raft_cluster.mjs";
import { buildLogGrid, buildLogKeys, layoutLogColumns } from "#viewer/raft_log_grid.mjs";
import { DROP_REASONS, raftRoleOf, rpcLabel, toCamelCase } from "#viewer/raft_messages.mjs";
import { currentVoteOf, formatFault } from "#viewer/raft_sentences.mjs";
import { hasRaftState, newestLeader, RaftSteps } from "#viewer/raft_steps.mjs";
import { TERM_INK, termColour } from "#viewer/theme.mjs";

/** @import { DiagramTarget } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Attributes, Child, Children } from "#viewer/types/dom.d.ts" */
/** @import { NodeState, NodeStates, Run } from "#viewer/types/model.d.ts" */
/** @import { RaftPosition, RaftTarget, RaftViewOptions, Rpc, Step } from "#viewer/types/raft.d.ts" */

/** How long playback shows each step, in wall-clock ms. */
const PLAYBACK_STEP_MS = 1200;
/** How long after the last move `onMove` is called, in ms. Browsers limit how often a page may change its URL. */
const MOVE_REPORT_DELAY_MS = 150;
/** The number of earlier warnings that are listed with a violation, and of messages that are listed for a link. */
const MAX_LISTED = 3;

const OPENRAFT_NOTE =
  "Unlike the paper, openraft uses pre-vote and leases, and a term may have two leaders. This is safe: a node that " +
  "votes for the second refuses the first, so only one of them keeps a majority.";
const PAPER_NOTE =
  "raft-paper has no pre-vote and no lease, unlike the system raft: in a minority, candidates keep raising their " +
  "terms, and a leader keeps appending.";
const NEXT_INDEX_NOTE =
  "nextIndex can exceed matchIndex + 1: it starts as a guess, and a leader may advance it as it sends entries, before the reply (pipelining).";
const SLIDER_KEY = "Colour: the leader's term. Grey: no leader.";
/** The symbols that mark steps on the slider. */
const STEP_MARKS = { "Broken rule": "\u25bc", Violation: "\u2716" };

/**
 * Returns the key of `STEP_MARKS` that applies to a step, or null.
 * @param {Step} step
 * @returns {keyof typeof STEP_MARKS | null}
 */
const markOf = ({ violations, isWarning }) => (violations.length ? "Violation" : isWarning ? "Broken rule" : null);

/**
 * The Raft view, which covers the page while it is open. A position in it is `{ system, t, node, step }`, with `t` in ms.
 *
 * `onMove(position)` and `onClose(position)` report the user's navigation. `getActions(target, run, step)`, if given,
 * returns the actions on a node (`{ state }`), a message (`{ rpc }`) or the cluster (`{}`) as `{ label, act }`.
 * `onExtend()` loads a longer version of an open-ended run, and resolves to whether it did. `buttons` join the heading.
 */
export class RaftView {
  /**
   * @param {HTMLElement} container
   * @param {RaftViewOptions} options
   */
  constructor(container, { closeLabel, onMove, onClose, getActions = null, onExtend = null, buttons = [] }) {
    this.container = container;
    this.onMove = onMove;
    this.onClose = onClose;
    this.getActions = getActions;
    this.onExtend = onExtend;
    /** @type {Run[]} */
    this.runs = [];
    /** @type {DiagramTarget | null} */
    this.selection = null;
    this.loop = new FrameLoop((isRunning) => this.bar.showPlaying(isRunning));
    this.cluster = new ClusterView({
      title: "Raft view",
      targets: [],
      inheritsFontSize: true,
      onSelect: (target) => this.select(target),
    });
    this.parts = this.buildParts(closeLabel);
    this.bar = this.buildBar();

    Object.assign(container, { className: "raft", tabIndex: -1, ariaLabel: "Raft view" });
    container.style.setProperty("--term-ink", TERM_INK);
    container.append(this.buildScreen(buttons));
  }

  /**
   * Builds the elements that the view updates.
   * @param {string} closeLabel
   */
  buildParts(closeLabel) {
    /**
     * @template {keyof HTMLElementTagNameMap} Tag
     * @param {string} name
     * @param {Tag} tag
     * @param {Attributes} [attributes]
     */
    const part = (name, tag, attributes = {}) => buildElement(tag, { class: `raft-${name}`, ...attributes });
    /**
     * @param {string} name
     * @param {string} label
     * @param {() => void} onclick
     * @param {Attributes} [attributes]
     */
    const button = (name, label, onclick, attributes = {}) =>
      buildElement("button", { class: `raft-${name}`, type: "button", onclick, ...attributes }, label);
    const refilter = () => {
      this.selectRun(this.model.run, this.position);
    };

    return {
      title: part("title", "h2"),
      status: part("status", "p", { role: "status" }),
      systems: part("systems", "span"),
      actions: part("actions", "span"),
      close: button("close", closeLabel, () => this.close()),
      narration: part("narration", "div", { "aria-live": "polite" }),
      logs: part("logs", "div", { role: "region", "aria-label": "Logs", tabindex: "0" }),
      key: part("key", "div"),
      note: part("note", "p"),
      panel: part("panel", "div", { role: "region", "aria-label": "Details", tabindex: "0" }),
      marks: part("marks", "div", { "aria-hidden": "true" }),
      caption: part("caption", "p"),
      idle: part("idle", "input", { type: "checkbox", onchange: refilter }),
      election: button("election", "Next election", () => this.go(this.nextElection()), { "aria-keyshortcuts": "e" }),
      violation: button("violation", "Violation", () => this.go(this.nextViolation()), { "aria-keyshortcuts": "v" }),
    };
  }

  buildBar() {
    const { parts } = this;
    const heartbeats = buildElement("label", {}, parts.idle, " Heartbeats");
    const element = buildElement("div", { class: "raft-controls" }, heartbeats, parts.election, parts.violation);
    const bar = new PlayerBar(element, {
      idPrefix: "raft-",
      back: () => this.goToPreviousMoment(),
      next: () => this.goToNextMoment(),
      toggle: () => this.togglePlayback(),
      axis: { seek: (position) => this.go(this.visible[position]), step: (direction) => this.move(direction) },
      keys: {
        Home: () => this.go(this.visible[0]),
        End: () => this.go(this.visible.at(-1)),
        e: () => parts.election.click(),
        v: () => parts.violation.click(),
        h: () => parts.idle.click(),
        // Only the report has this button.
        t: () => document.getElementById("theme")?.click(),
        Escape: () => (this.selection ? this.select(null) : this.close()),
      },
    });
    bar.slider.before(parts.marks);
    bar.slider.after(parts.caption);
    return bar;
  }

  /** @param {HTMLElement[]} buttons */
  buildScreen(buttons) {
    const { parts } = this;
    /**
     * @param {string} name
     * @param {...Children} children
     */
    const group = (name, ...children) => buildElement("div", { class: `raft-${name}` }, ...children);

    const head = group("head", parts.title, parts.status, parts.systems, parts.actions, buttons, parts.close);
    const side = group("side", parts.logs, parts.key, parts.panel, parts.note);
    return group("screen", head, parts.narration, group("cluster", this.cluster.element), side, this.bar.element);
  }

  get isOpen() {
    return !this.container.hidden;
  }

  get position() {
    return { system: this.model.run.system, t: this.step.t, node: this.step.node, step: this.step.index };
  }

  /**
   * Sets the runs that the view can show. Those without Raft state are ignored. If `openEndMs` is given, the runs are
   * open-ended: they are shown up to that time, at which the final checks begin, and then extended.
   * @param {string} title
   * @param {Run[]} runs
   * @param {number | null} [openEndMs]
   */
  load(title, runs, openEndMs = null) {
    this.openEndMs = openEndMs;
    this.parts.title.textContent = title;
    this.runs = runs.filter(hasRaftState);
  }

  /**
   * Opens the view at a position, or hides it if the position is null or there is no run. Returns whether it is open.
   * @param {RaftPosition | null} position
   */
  open(position) {
    const wasOpen = this.isOpen;
    this.container.hidden = !position || !this.runs.length;
    document.documentElement.classList.toggle("raft-open", this.isOpen);
    this.loop.stop();
    if (!this.isOpen) return false;
    this.selectRun(this.runs.find(({ system }) => system === position.system) ?? this.runs[0], position);
    // Taking the focus from an enclosing page would scroll that page.
    if (!wasOpen && document.hasFocus()) this.container.focus({ preventScroll: true });
    return true;
  }

  close() {
    this.open(null);
    this.onClose(this.position);
  }

  /**
   * Shows a message about the run, such as the progress of a fork.
   * @param {string} text
   */
  setStatus(text) {
    this.parts.status.textContent = text;
    this.parts.status.title = text;
  }

  /**
   * Disables the actions while a run is in progress.
   * @param {boolean} isBusy
   */
  setBusy(isBusy) {
    this.container.ariaBusy = String(isBusy);
    if (isBusy) this.setStatus("Running the simulation.");
  }

  /**
   * @param {Run} run
   * @param {RaftPosition | null} position
   */
  selectRun(run, position) {
    // The steps of a long run take a moment to compute, so they are computed on first use.
    run.raftSteps ??= new RaftSteps(run);
    this.model = run.raftSteps;

    const steps = this.model.steps.filter(
      ({ until, violations }) => until + 1 < (this.openEndMs ?? Infinity) || violations.length,
    );
    // Once nothing else happens in an open-ended run, the leader's heartbeats show that time passes.
    const lastChange = this.openEndMs ? steps.findLast(({ isIdle }) => !isIdle)?.index : Infinity;
    this.visible = steps.filter(
      ({ isIdle, index, received }) => this.parts.idle.checked || !isIdle || (index > lastChange && !received.length),
    );

    this.renderSlider();
    this.parts.note.textContent = describeImplementation(this.model);
    this.parts.violation.hidden = !run.outcome.violations.length;
    this.go(this.model.find(position));
  }

  /** @param {Step} step */
  go(step) {
    if (!step) return;
    this.step = step;
    this.render();
    clearTimeout(this.moveReport);
    this.moveReport = setTimeout(() => this.isOpen && this.onMove(this.position), MOVE_REPORT_DELAY_MS);
  }

  /** @param {number} direction */
  adjacentStep(direction) {
    return direction > 0
      ? this.visible.find(({ index }) => index > this.step.index)
      : this.visible.findLast(({ index }) => index < this.step.index);
  }

  /** @param {number} direction */
  move(direction) {
    this.loop.stop();
    if (direction > 0 && !this.adjacentStep(1)) this.extend(() => this.move(1));
    else this.go(this.adjacentStep(direction));
  }

  get moments() {
    return this.visible.filter((step) => step.isMoment || markOf(step));
  }

  /** Goes to the next moment or, after the last, to the next step. */
  goToNextMoment() {
    this.loop.stop();
    const next = this.moments.find(({ index }) => index > this.step.index);
    if (next) this.go(next);
    else this.move(1);
  }

  goToPreviousMoment() {
    this.loop.stop();
    this.go(this.moments.findLast(({ index }) => index < this.step.index) ?? this.visible[0]);
  }

  /**
   * Extends an open-ended run, and calls `resume` if there is then a next step.
   * @param {() => void} resume
   */
  async extend(resume) {
    if (!this.openEndMs || this.container.ariaBusy === "true") return;

    const isExtended = await this.onExtend();
    if (!isExtended) return;

    if (this.adjacentStep(1)) resume();
    else this.setStatus("Nothing more happens until you restart a node.");
  }

  nextElection() {
    return this.visible.find(({ index, isElection }) => isElection && index > this.step.index);
  }

  nextViolation() {
    const steps = this.visible.filter(({ violations }) => violations.length);
    return steps[steps.indexOf(this.step) + 1] ?? steps[0];
  }

  togglePlayback() {
    if (this.loop.isRunning) {
      this.loop.stop();
      return;
    }

    const advance = () => {
      const next = this.adjacentStep(1);
      this.go(next);
      if (!next || this.step.violations.length) this.loop.stop();
      if (!next) this.extend(() => this.togglePlayback());
    };
    this.loop.start(advance, PLAYBACK_STEP_MS);
    advance();
  }

  /** @param {DiagramTarget | null} target */
  select(target) {
    const isSelected = this.selection?.node === target?.node && this.selection?.message === target?.message;
    this.selection = isSelected ? null : target;
    this.loop.stop();
    this.render();
  }

  render() {
    const { model, step, parts } = this;
    const hadFocus = this.container.contains(document.activeElement);
    const focusKey = document.activeElement?.getAttribute("data-key");

    const states = model.statesAt(step.index);
    /** @param {Rpc} rpc */
    const isNotable = ({ sentIn, receivedIn, message }) =>
      message.reason === "loss" || [sentIn, receivedIn].some((other) => other === step || other?.isIdle === false);
    const rpcs = model.rpcsAt(step.index).filter((rpc) => parts.idle.checked || isNotable(rpc));
    const links = groupRpcsByLink(rpcs, step);
    const selectedRpcs = links.get(this.selection?.message);
    if (this.selection?.message && !selectedRpcs) this.selection = null;

    parts.systems.replaceChildren(
      ...this.runs.map((run) =>
        buildElement(
          "button",
          {
            type: "button",
            "data-key": `system ${run.index}`,
            "aria-pressed": String(run === model.run),
            title: run.system,
            onclick: () => this.selectRun(run, { t: step.t }),
          },
          run.system,
        ),
      ),
    );
    parts.actions.replaceChildren(...this.buildActions({}));
    this.renderStory();
    this.cluster.selection = this.selection;
    this.cluster.show(buildStepDiagram(model, step, states, links));

    const columns = layoutLogColumns(model, step, states);
    parts.logs.replaceChildren(buildLogGrid(model, step, states, columns));
    /** @type {NodeListOf<HTMLElement>} */
    const entries = parts.logs.querySelectorAll(".entry");
    const newestLeft = Math.max(...[...entries].map(({ offsetLeft }) => offsetLeft));
    // Keep the newest entries in view, to the left of the three columns of indexes.
    parts.logs.scrollLeft = newestLeft - 0.6 * parts.logs.clientWidth;

    const keys = [...buildLogKeys(model, states, columns), buildUnreportedKey(model)];
    parts.key.replaceChildren(buildElement("ul", { class: "raft-legend", "aria-label": "Legend" }, keys));

    const selected = selectedRpcs
      ? this.buildRpcDetails(selectedRpcs)
      : this.selection
        ? [this.buildNodeDetails(states.get(this.selection.node))]
        : [];
    parts.panel.replaceChildren(
      ...this.buildFaults(),
      ...selected,
      ...this.buildViolations(),
      ...(selected.length || step.violations.length ? [] : this.buildHints(states)),
    );
    this.renderControls();

    // Rebuilding removes the focused element, so move the focus to its replacement.
    if (hadFocus && (!this.container.contains(document.activeElement) || document.activeElement.matches(":disabled"))) {
      /** @type {HTMLElement} */
      const replacement = this.container.querySelector(`[data-key="${focusKey}"]`) ?? this.container;
      replacement.focus({ preventScroll: true });
    }
  }

  renderStory() {
    const { step } = this;
    const { narration } = this.parts;
    const mark = markOf(step);
    narration.classList.toggle("warning", mark !== null);
    narration.replaceChildren(
      mark ? buildElement("b", { class: "raft-badge" }, `${STEP_MARKS[mark]} ${mark}`) : "",
      buildElement(
        "div",
        {},
        buildElement("p", { class: "raft-sentence" }, step.sentence),
        buildElement("p", { class: "raft-details" }, step.details),
      ),
    );
  }

  renderSlider() {
    const { parts, visible } = this;
    const marks = visible.map(markOf);
    const lastIndex = visible.length - 1;
    this.bar.slider.style.setProperty("--terms", termGradient(visible));
    parts.marks.replaceChildren(
      ...marks.flatMap((mark, i) =>
        mark ? [buildElement("i", { style: `left: ${(100 * i) / lastIndex}%` }, STEP_MARKS[mark])] : [],
      ),
    );
    parts.caption.replaceChildren(
      SLIDER_KEY,
      ...Object.entries(STEP_MARKS)
        .filter(([mark]) => marks.some((used) => used === mark))
        .map(([mark, symbol]) => buildElement("b", {}, ` ${symbol} ${mark}`)),
    );
  }

  renderControls() {
    const { bar, parts, step, visible } = this;
    const position = visible.findLastIndex(({ index }) => index <= step.index);
    bar.showTime(step.t, position, visible.length - 1);
    bar.back.disabled = !this.adjacentStep(-1);
    bar.next.disabled = !this.adjacentStep(1) && !this.openEndMs;
    bar.stepBack.disabled = bar.back.disabled;
    bar.step.disabled = bar.next.disabled;
    parts.election.disabled = !this.nextElection();
  }

  /** @param {RaftTarget} target */
  buildActions(target) {
    return (this.getActions?.(target, this.model.run, this.step) ?? []).map(({ label, act }) =>
      buildElement(
        "button",
        {
          type: "button",
          class: "raft-action",
          onclick: () => {
            this.loop.stop();
            if (this.container.ariaBusy !== "true") act();
          },
        },
        label,
      ),
    );
  }

  buildFaults() {
    const faults = this.step.faults
      .filter(({ kind }) => kind !== "election_timeout")
      .map((fault) => formatFault(this.model.run, fault));
    if (!faults.length) return [];

    const label = buildElement("b", {}, `Active fault${faults.length > 1 ? "s" : ""}: `);
    return [buildElement("p", { class: "raft-fault" }, label, faults.join("; "))];
  }

  /** @param {NodeStates} states */
  buildHints(states) {
    const isAhead = [...(newestLeader(states)?.progress.values() ?? [])].some(({ next, match }) => next > match + 1);
    const purpose = this.getActions
      ? "Select a node for its actions, such as a crash or a partition, or a message to drop it."
      : "Select a node or a message for details.";
    const usage = matchMedia("(pointer: coarse)").matches
      ? purpose
      : `${purpose} \u2192 goes to the next moment, Shift+\u2192 to the next event, and Space plays.`;
    return [...(isAhead ? [NEXT_INDEX_NOTE] : []), usage].map((text) =>
      buildElement("p", { class: "raft-hint" }, text),
    );
  }

  /** @param {Rpc[]} rpcs */
  buildRpcDetails(rpcs) {
    const { run } = this.model;
    const boxes = rpcs.slice(0, MAX_LISTED).map((rpc) => {
      const isReceived = this.step.received.includes(rpc);
      const isDropped = isDroppedAt(rpc, this.step);
      const status = isDropped ? `dropped: ${DROP_REASONS[rpc.message.reason]}` : isReceived ? "received" : "in flight";
      const heading = [
        buildElement("b", {}, rpcLabel(rpc)),
        ` ${run.name(rpc.from)} \u2192 ${run.name(rpc.to)}, ${status}`,
      ];
      /** @param {unknown} value */
      const format = (value) =>
        typeof value === "string" ? value : JSON.stringify(value, null, 1).replace(/"(\w+)":/g, "$1:");
      const fields = Object.entries(rpc.fields ?? { fields: "not reported" }).map(([name, value]) => [
        toCamelCase(name),
        format(value),
      ]);
      return buildDetailBox(heading, fields, isDropped ? [] : this.buildActions({ rpc }));
    });
    return rpcs.length > MAX_LISTED
      ? [...boxes, buildElement("p", { class: "raft-hint" }, `${rpcs.length - MAX_LISTED} more on this link.`)]
      : boxes;
  }

  /** @param {NodeState} state */
  buildNodeDetails(state) {
    const { node, leader, progress, timer } = state;
    const { name } = this.model.run;
    const followers = [...progress].filter(([follower]) => follower !== node).sort(([a], [b]) => a - b);
    /** @param {"next" | "match"} part */
    const list = (part) => followers.map(([follower, indexes]) => `${name(follower)}: ${indexes[part]}`).join(", ");

    const fields = [];
    if (raftRoleOf(state)) fields.push(["role", raftRoleOf(state)]);
    if (currentVoteOf(state)) fields.push(["votedFor", name(currentVoteOf(state))]);
    if (timer) fields.push(["timeout", `at ${formatSeconds(timer.from + timer.duration)}`]);
    if (leader) fields.push(["known leader", name(leader)]);
    if (followers.length) fields.push(["nextIndex", list("next")], ["matchIndex", list("match")]);
    return buildDetailBox([buildElement("b", {}, name(node))], fields, this.buildActions({ state }));
  }

  /** Builds the explanations of the step's violations, with links to the last steps that broke a rule. */
  buildViolations() {
    const { step } = this;
    const { steps } = this.model;
    if (!step.violations.length) return [];
    const warnings = steps.filter(({ isWarning, index }) => isWarning && index < step.index).slice(-MAX_LISTED);
    return [
      buildElement(
        "div",
        { class: "raft-box violated" },
        step.violations.map(({ check, certificate }) =>
          buildElement(
            "p",
            {},
            buildElement("b", {}, `Violation (${formatCheckName(check)}): `),
            certificate.explanation,
          ),
        ),
        warnings.map((warning) =>
          buildElement(
            "p",
            {},
            buildElement(
              "button",
              { type: "button", class: "link", onclick: () => this.go(warning) },
              `Earlier, at ${formatSeconds(warning.t)}`,
            ),
            `: ${warning.sentence}`,
          ),
        ),
      ),
    ];
  }
}

/**
 * Returns the note on how a run's implementation of Raft differs from others, or "" if there is none.
 * @param {RaftSteps} model
 */
function describeImplementation({ run, narrator }) {
  if (narrator.isOpenraft) return OPENRAFT_NOTE;
  return run.system === "raft-paper" ? PAPER_NOTE : "";
}

/**
 * Builds the item of the legend that lists the state which the nodes do not report, or returns null if there is none.
 * @param {RaftSteps} model
 */
function buildUnreportedKey({ run, narrator, steps }) {
  const canHaveProgress = narrator.hasLog && steps.some(({ leaderTerm }) => leaderTerm !== null);
  const expected = {
    vote: "votes",
    ...(canHaveProgress && { progress: "nextIndex and matchIndex" }),
  };
  const absent = Object.entries(expected)
    .filter(([name]) => !run.events.names.includes(name))
    .map(([, description]) => description);
  return absent.length ? buildElement("li", {}, `Not reported: ${absent.join(", ")}.`) : null;
}

/**
 * @param {Child[]} heading
 * @param {string[][]} fields
 * @param {HTMLElement[]} actions
 */
function buildDetailBox(heading, fields, actions) {
  return buildElement(
    "div",
    { class: "raft-box" },
    buildElement("p", { class: "raft-box-head" }, buildElement("span", {}, heading), actions),
    buildElement(
      "dl",
      {},
      fields.map(([name, value]) =>
        buildElement("div", {}, buildElement("dt", {}, name), buildElement("dd", {}, value)),
      ),
    ),
  );
}

/**
 * Returns a CSS gradient that shows the term of the leader over `steps`, and is grey where there is no leader.
 * @param {Step[]} steps
 */
function termGradient(steps) {
  const stops = steps.flatMap(({ leaderTerm }, i) => {
    if (leaderTerm === steps[i + 1]?.leaderTerm) return [];
    const colour = leaderTerm === null ? "var(--line)" : termColour(leaderTerm);
    return [`${colour} 0 ${(100 * (i + 1)) / steps.length}%`];
  });
  return `linear-gradient(to right, ${stops.join(", ")})`;
}
