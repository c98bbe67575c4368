// Entry point of the HTML viewer: decodes the runs, creates a pane for each, and keeps the page in sync with the view.
import { setUpCertificate } from "#viewer/certificate.mjs";
import { operationsBySite, SITE_CHARTS } from "#viewer/charts.mjs";
import { withSceneIndexes } from "#viewer/cluster_scene.mjs";
import {
  formatMessage,
  setUpCopyButton,
  setUpFilters,
  setUpPlayer,
  setUpSearch,
  setUpTheme,
} from "#viewer/controls.mjs";
import { inflate } from "#viewer/decode.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { formatCount, formatOperation, formatResult, formatSeconds } from "#viewer/format.mjs";
import { renderInspector } from "#viewer/inspector.mjs";
import { setUpLog } from "#viewer/log_view.mjs";
import { indexMessages } from "#viewer/messages.mjs";
import { StateReplay } from "#viewer/node_state.mjs";
import { createOverview } from "#viewer/overview.mjs";
import { isMotionAllowed } from "#viewer/playback.mjs";
import { playbackStartTime, stillFrameTime } from "#viewer/playback_speed.mjs";
import { RaftView } from "#viewer/raft_view.mjs";
import { buildRun, certificateTime } from "#viewer/run_model.mjs";
import { renderMinorityOutageNotes, renderTables } from "#viewer/tables.mjs";
import { TERM_INK, termColour } from "#viewer/theme.mjs";
import { drawTimeline, hitTestTimeline, readTimelineTheme } from "#viewer/timeline.mjs";
import { createTimeScale, layoutTimeline } from "#viewer/timeline_layout.mjs";
import { buildTour } from "#viewer/tour.mjs";
import { fromHash, fromRaftLink, toHash, toRaftLink, View } from "#viewer/view.mjs";
import { decodeRequests, renderWaterfall } from "#viewer/waterfall.mjs";

/** @import { Playback } from "#viewer/playback.mjs" */
/** @import { TimelineTheme } from "#viewer/timeline.mjs" */
/** @import { PageData, RunData } from "#json" */
/** @import { Interval, Operation, Run, TracedRequest } from "#viewer/types/model.d.ts" */
/** @import { Overview } from "#viewer/types/cluster.d.ts" */
/** @import { HostRow, SelectOperation, TimelineFrame } from "#viewer/types/timeline.d.ts" */
/** @import { TimelineItem, TimelineRows, VisibleMessages } from "#viewer/types/timeline.d.ts" */

/**
 * Builds a run together with all the indexes that the viewer needs.
 * @param {PageData} page
 * @param {RunData} raw
 * @param {number} index
 */
export function prepareRun(page, raw, index) {
  const run = buildRun(page, raw, index);
  run.messageIndex = indexMessages(run.messages);
  run.messageById = new Map(run.messages.map((message) => [message.id, message]));
  run.siteOperations = operationsBySite(run);
  run.replay = new StateReplay(run);

  // Decoded lazily, when the first operation is selected.
  /** @type {Map<number, TracedRequest> | null} */
  let requests = null;
  run.requestSpansOf = (id) => {
    requests ??= new Map(decodeRequests(raw.spans).map((request, at) => [run.operations[at].id, request]));
    return requests.get(id);
  };
  return withSceneIndexes(run);
}

/** The time before a violation that the report of a single run first shows, in milliseconds. */
const VIOLATION_LEAD_MS = 2000;

async function start() {
  /** @type {PageData} */
  const page = JSON.parse(await inflate(document.getElementById("data").textContent));
  const runs = page.systems.map((raw, index) => prepareRun(page, raw, index));
  const view = new View(Math.max(...runs.map((run) => run.end)));
  const overview = createOverview(document.getElementById("opening"), {
    title: page.scenario.title || page.scenario.name,
    runs,
    view,
  });
  view.tour = buildTour(runs);

  /** @param {Operation} operation */
  const onSelect = (operation) => {
    const margin = Math.max(150, (operation.end - operation.start) * 1.5);
    view.show(operation.start - margin, operation.end + margin, {
      operation: operation.id,
      t: operation.end,
      stop: null,
    });
    reveal(
      runs.findIndex((run) => run.byId.get(operation.id) === operation),
      { operation },
    );
  };
  /**
   * @param {number} index
   * @param {TimelineItem} target
   */
  const reveal = (index, target) => {
    flush();
    panes[index].reveal(target);
  };
  // The diagrams and tables must have their final size before the page scrolls.
  const flush = () => {
    overview.fit();
    for (const pane of panes) pane.flush();
  };

  const shards = Math.max(...runs.map((run) => run.scopes.filter((scope) => scope !== "all").length));
  const panes = runs.map((run) => createPane(run, view, onSelect, shards));
  document.getElementById("panes").replaceChildren(...panes.map(({ container }) => container));
  document.getElementById("panes").classList.add(`n${runs.length}`);

  const showStop = setUpTour(view, flush);
  /**
   * @param {Run} run
   * @param {TimelineItem} target
   */
  const find = (run, target) => reveal(run.index, target);
  setUpDifferences(page, runs, onSelect);
  for (const run of runs) run.differenceMarks = findDifferenceMarks(page);
  renderTables(document.getElementById("tables"), runs, onSelect);
  setUpSearch(view, runs, onSelect, find);
  setUpFilters(view, runs);
  setUpCopyButton();
  setUpRoutineToggle(view, runs);

  const redraw = () => {
    overview.fit();
    for (const pane of panes) {
      pane.restyle();
    }
  };
  setUpTheme(redraw);
  const playback = setUpPlayer(view, runs, showStop);
  playback.load(view, overview);

  view.set({ t: view.tour[0]?.t ?? 0 });
  const violation = page.explanation && runs[0].outcome.violations[0];
  if (page.log) setUpLog(document.getElementById("log"), page.log, runs[0], view);
  if (violation) setUpCertificate(document.getElementById("certificate"), runs[0], page.explanation, view, onSelect);
  if (violation && !location.hash) {
    const t = certificateTime(runs[0], violation.certificate);
    view.show(t - VIOLATION_LEAD_MS, t + VIOLATION_LEAD_MS / 4, { t });
  }

  setUpOverview(view, runs, overview, violation ? null : playback);
  const raftView = setUpRaftView(page.scenario.title || page.scenario.name, view, runs, playback);
  syncHash(view, raftView);
  addEventListener("resize", redraw);
  setUpPrint(redraw);
  view.onChange(() => {
    for (const pane of panes) pane.invalidate();
  });
  redraw();
  setUpLegend();

  // Exposed for the browser console and for tests.
  globalThis.schism = { runs, view, raftView };
  document.documentElement.dataset.ready = "true";
}

/**
 * @param {Run} run
 * @param {View} view
 * @param {SelectOperation} onSelect
 * @param {number} shards
 */
function createPane(run, view, onSelect, shards) {
  const canvas = buildElement("canvas", {
    tabindex: "0",
    role: "img",
    "aria-label": `${run.system} over time: ${timelineAltText(run)} The tables at the end of the page contain the same data.`,
  });
  const labels = buildElement("div", { class: "labels" });
  const stage = buildElement("div", { class: "stage" }, canvas, labels);
  const counts = buildElement("p", { class: "counts" });
  const hoverText = buildElement("p", { class: "under" }, "Hover over the timeline for details.");
  const waterfallBox = buildElement("div", { class: "life", "aria-live": "polite" });
  const panel = buildElement("div", { class: "panel" });
  const container = buildElement(
    "section",
    { class: "pane", "aria-label": run.system, "data-system": run.system },
    buildElement(
      "h2",
      {},
      run.system,
      buildElement("span", { class: `badge ${run.outcome.verdict}` }, run.outcome.verdict),
    ),
    stage,
    counts,
    hoverText,
    waterfallBox,
    renderMinorityOutageNotes(run, onSelect),
    panel,
  );

  const context = canvas.getContext("2d");
  /** @type {TimelineRows | null} */
  let rows = null;
  /** @type {TimelineTheme | null} */
  let colours = null;
  /** @type {TimelineFrame | null} */
  let frame = null;
  let isScheduled = false;
  // The inspector is redrawn when the time or the filters change, but not when the pointer moves. Redraws are
  // throttled.
  let inspected = "";
  let inspectedAt = -Infinity;
  /** @type {number | null} */
  let shownOperation = null;

  const draw = () => {
    isScheduled = false;
    frame = drawTimeline(context, run, view, rows, colours);
    counts.textContent = countsText(frame.messages);
    if (shownOperation !== view.operation) {
      shownOperation = view.operation;
      waterfallBox.replaceChildren(...operationWaterfall(run, shownOperation));
    }

    const stateKey = [view.t, view.node, view.routine, [...view.kinds], view.key, view.client].join("|");
    if (stateKey === inspected) return;
    if (performance.now() - inspectedAt > 90) {
      renderInspector(panel, run, view);
      inspected = stateKey;
      inspectedAt = performance.now();
    } else {
      setTimeout(invalidate, 100);
    }
  };

  // During playback, skip redrawing a pane that is off screen.
  let isVisible = true;
  new IntersectionObserver((entries) => {
    isVisible = entries.at(-1).isIntersecting;
    if (isVisible) invalidate();
  }).observe(container);
  const invalidate = () => {
    if (isScheduled || (view.playing && !isVisible)) return;
    requestAnimationFrame(draw);
    isScheduled = true;
  };

  const restyle = () => {
    const width = Math.floor(stage.clientWidth);
    rows = layoutTimeline(run, { width, shards, charts: SITE_CHARTS });
    const ratio = devicePixelRatio || 1;
    Object.assign(canvas, { width: width * ratio, height: rows.height * ratio });
    Object.assign(canvas.style, { width: `${width}px`, height: `${rows.height}px` });
    context.setTransform(ratio, 0, 0, ratio, 0, 0);
    colours = readTimelineTheme(container);
    labels.replaceChildren(...rows.hosts.map((row) => hostLabel(run, row, view, rows)));
    inspected = "";
    inspectedAt = -Infinity;
    // Draw immediately, because no animation frame runs before printing.
    draw();
  };

  /** @param {TimelineItem} item */
  const reveal = ({ operation, node, host, message }) => {
    const y = operation ? rows.laneOf.get(operation.client) : rows.rowOf.get(node ?? host ?? message?.from)?.y;
    scrollRowIntoView(container, stage, y ?? 0);
  };
  setUpPointer(canvas, { run, view, hoverText, rows: () => rows, frame: () => frame });
  const flush = () => {
    inspectedAt = -Infinity;
    draw();
  };
  return { container, invalidate, restyle, reveal, flush };
}

/**
 * Returns the waterfall chart of an operation, or no elements if the run has no such operation.
 * @param {Run} run
 * @param {number} id
 */
function operationWaterfall(run, id) {
  const operation = run.byId.get(id);
  return operation
    ? renderWaterfall(run.requestSpansOf(id), `#${id} of ${operation.clientName}, ${formatOperation(operation)}`)
    : [];
}

/** Margin in pixels around an item that is scrolled into view. */
const SCROLL_MARGIN = 40;

/**
 * Scrolls, if necessary, so that a pane's row at `y` is visible between the tour and the player.
 * @param {HTMLElement} container
 * @param {HTMLElement} stage
 * @param {number} y
 */
function scrollRowIntoView(container, stage, y) {
  /** @type {HTMLElement} */
  const tour = document.querySelector(".tour");
  const top = tour.offsetHeight;
  const bottom = document.querySelector(".player").getBoundingClientRect().top - SCROLL_MARGIN;
  const row = stage.getBoundingClientRect().top + y;
  if (row >= top + SCROLL_MARGIN && row <= bottom) return;
  const head = container.getBoundingClientRect().top - top;
  scrollBy({ top: row - head <= bottom ? head : row - bottom });
}

/** Colours the legend, and opens it if the first timeline remains visible with it open. */
function setUpLegend() {
  /** @type {HTMLDetailsElement} */
  const legend = document.querySelector(".legend");
  legend.style.setProperty("--term", termColour(1));
  legend.style.setProperty("--term-ink", TERM_INK);
  legend.open = true;
  const top = document.querySelector(".top").getBoundingClientRect().top;
  legend.open = document.querySelector(".stage").getBoundingClientRect().top - top < innerHeight / 2;
}

/**
 * Returns a one-sentence text alternative for a run's timeline.
 * @param {Run} run
 */
function timelineAltText(run) {
  const leaders = run.roles.filter(({ role }) => role === "leader").length;
  return (
    `${formatCount(run.nodes.length, "node")}, ${formatCount(run.faults.length, "fault")}, ${formatCount(leaders, "leader term")}, ` +
    `${formatCount(run.operations.length, "operation")}, ${formatCount(run.messages.length, "message")}.`
  );
}

/**
 * @param {Run} run
 * @param {HostRow} row
 * @param {View} view
 * @param {TimelineRows} rows
 */
function hostLabel(run, row, view, rows) {
  const name = run.name(row.host);
  const style = `top: ${row.y - 11}px; width: ${rows.gutter - 8}px`;
  if (!row.isNode) {
    return buildElement(
      "span",
      { class: "host", style },
      rows.gutter < 80 ? name.replace(".clients", "") : name.replace(".", " "),
    );
  }
  const site = run.sites[run.siteOfHost.get(row.host)]?.name ?? "";
  return buildElement(
    "button",
    {
      type: "button",
      class: "host",
      style,
      title: `Select ${name}`,
      onclick: () => view.set({ node: view.node === row.host ? null : row.host }),
    },
    buildElement("b", {}, name),
    ` ${site}`,
  );
}

/** @param {VisibleMessages} messages */
function countsText({ shown, routine, filtered, arrows }) {
  const parts = [
    arrows
      ? `${formatCount(shown.length, "message")} in view, shown as arrows.`
      : `${formatCount(shown.length, "message")} in view, shown as counts over time: zoom in for arrows.`,
  ];
  if (routine) {
    parts.push(`${routine.toLocaleString("en")} heartbeats and AppendEntries that had no effect are collapsed.`);
  }
  if (filtered) parts.push(`${filtered.toLocaleString("en")} are hidden by the filters.`);
  return parts.join(" ");
}

/**
 * Installs the pointer and wheel handlers of a timeline: hovering, dragging, zooming and selecting.
 * @param {HTMLCanvasElement} canvas
 * @param {{ run: Run, view: View, hoverText: HTMLElement, rows(): TimelineRows, frame(): TimelineFrame }} pane
 */
function setUpPointer(canvas, { run, view, hoverText, rows, frame }) {
  /** @type {(Interval & { x: number, moved: boolean }) | null} */
  let drag = null;
  /** @param {MouseEvent} event */
  const at = (event) => {
    const box = canvas.getBoundingClientRect();
    return [event.clientX - box.left, event.clientY - box.top];
  };
  /** @param {number} x */
  const timeAt = (x) => createTimeScale(view, rows()).t(x);

  canvas.addEventListener("pointermove", (event) => {
    const [x, y] = at(event);
    if (drag) {
      const by = (drag.x - x) / createTimeScale(view, rows()).perMs;
      if (Math.abs(drag.x - x) > 3) drag.moved = true;
      if (drag.moved) view.show(drag.from + by, drag.until + by, { hover: null });
      return;
    }
    const t = timeAt(x);
    view.set({ hover: t >= view.from && t <= view.until ? t : null });
    hoverText.textContent = `${formatSeconds(t)}  ${hitText(run, hitTestTimeline(run, rows(), frame(), x, y))}`;
  });
  canvas.addEventListener("pointerleave", () => view.set({ hover: null }));
  canvas.addEventListener("pointerdown", (event) => {
    if (event.button !== 0) return;
    drag = { x: at(event)[0], from: view.from, until: view.until, moved: false };
    canvas.setPointerCapture(event.pointerId);
  });
  canvas.addEventListener("pointerup", (event) => {
    const moved = drag?.moved;
    drag = null;
    if (moved) return;
    const [x, y] = at(event);
    const hit = hitTestTimeline(run, rows(), frame(), x, y);
    if (hit?.operation) view.set({ operation: hit.operation.id, t: hit.operation.end });
    else view.go(timeAt(x), hit?.node ? { node: hit.node } : {});
  });
  canvas.addEventListener("dblclick", (event) => view.zoom(0.4, timeAt(at(event)[0])));
  canvas.addEventListener(
    "wheel",
    (event) => {
      // Without a modifier, the wheel scrolls the page as usual.
      if (event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY)) {
        view.pan((event.deltaX || event.deltaY) / 1500);
      } else if (event.ctrlKey || event.metaKey || event.altKey) {
        view.zoom(Math.exp(event.deltaY / 400), timeAt(at(event)[0]));
      } else {
        return;
      }
      event.preventDefault();
    },
    { passive: false },
  );
}

/**
 * @param {Run} run
 * @param {TimelineItem} hit
 */
function hitText(run, hit) {
  if (!hit) return "";
  if (hit.operation) {
    const { id, clientName, start, end, attempts } = hit.operation;
    const details = [
      formatOperation(hit.operation),
      formatResult(run, hit.operation),
      `${Math.round(end - start)} ms`,
      formatCount(attempts, "attempt"),
    ];
    return `#${id} ${clientName}: ${details.join(", ")}`;
  }
  if (hit.message) return formatMessage(run, hit.message);
  if (hit.fault) return hit.fault.text;
  return run.name(hit.node);
}

/**
 * @param {View} view
 * @param {() => void} flush
 */
function setUpTour(view, flush) {
  const container = document.getElementById("stops");
  const text = document.getElementById("stop-text");
  /** @param {number} index */
  const go = (index) => {
    const stop = view.tour[index];
    if (!stop) return;
    view.show(stop.from, stop.until, { stop: index, t: stop.t, operation: stop.operation, node: null, hover: null });
    flush();

    scrollToDiagrams(container.closest(".tour"));
    container.scrollLeft = buttons[index].offsetLeft - container.offsetLeft - SCROLL_MARGIN;
  };

  const buttons = view.tour.map((stop, index) =>
    buildElement(
      "li",
      {},
      buildElement(
        "button",
        { type: "button", onclick: () => go(index) },
        buildElement("b", {}, String(index + 1)),
        ` ${stop.title}`,
      ),
    ),
  );
  container.replaceChildren(...buttons);
  const show = () => {
    for (const [index, button] of buttons.entries()) {
      button.firstElementChild.setAttribute("aria-current", index === view.stop ? "step" : "false");
    }
    // A screen reader announces every rewrite.
    const sentence = view.shownStop?.text ?? "Guided tour of the key events: press Next, or choose a number.";
    if (text.textContent !== sentence) text.textContent = sentence;
  };

  view.onChange(show);
  show();
  return go;
}

/**
 * Moves the cluster diagrams between the tour and the timelines, and scrolls to them.
 * @param {HTMLElement} tour
 */
function scrollToDiagrams(tour) {
  const overview = document.getElementById("opening");
  // The diagrams of an enclosing page do not follow the tour.
  overview.hidden = false;
  tour.after(overview);
  tour.parentElement.style.setProperty("--tour-height", `${tour.offsetHeight}px`);

  // On a narrow screen, the systems are stacked.
  overview.querySelector(".cluster:not([data-dimmed])").scrollIntoView({ block: "start" });
}

/**
 * Returns a map from operation ID to marker letters. "A" marks the first difference in availability between the
 * systems, and "S" marks the first difference in safety.
 * @param {PageData} page
 */
function findDifferenceMarks({ comparison }) {
  /** @type {Map<number, string>} */
  const marks = new Map();
  const differences = { A: comparison?.availability, S: comparison?.safety };
  for (const [letter, found] of Object.entries(differences)) {
    if (found) marks.set(found.operation, (marks.get(found.operation) ?? "") + letter);
  }
  return marks;
}

/**
 * Lists the first availability and safety differences, each with a link to its operation.
 * @param {PageData} page
 * @param {Run[]} runs
 * @param {SelectOperation} onSelect
 */
function setUpDifferences(page, runs, onSelect) {
  const container = document.getElementById("differences");
  const differences = {
    "First availability difference": page.comparison?.availability,
    "First safety difference": page.comparison?.safety,
  };
  for (const [name, found] of Object.entries(differences)) {
    if (!found) continue;

    const onclick = () => onSelect(runs[0].byId.get(found.operation));
    const link = buildElement("button", { type: "button", class: "link", onclick }, name);
    container.append(buildElement("p", {}, link, `: ${found.sentence}.`));
  }
}

/**
 * Connects the overview to the view.
 *
 * If the URL selects something in a timeline, the page scrolls to the timelines. If the URL specifies neither a
 * selection nor a time, playback starts automatically and stops at the first user input. Users who prefer reduced
 * motion see a still frame instead. Without a `playback`, the view stays where it is.
 * @param {View} view
 * @param {Run[]} runs
 * @param {Overview} overview
 * @param {Playback | null} playback
 */
function setUpOverview(view, runs, overview, playback) {
  // The playground shows its own diagrams above the embedded viewer.
  const isBelowDiagrams = window.name === "below-diagrams";
  document.getElementById("opening").hidden = isBelowDiagrams;
  view.onChange(() => overview.invalidate());
  if (isBelowDiagrams) return;

  /** @param {string} hash */
  const followLink = (hash) => {
    const { t, from, node, operation } = fromHash(hash);
    if (fromRaftLink(hash)) return true;
    const targetsTimeline = [from, node, operation].some((value) => value !== undefined);
    if (targetsTimeline) document.querySelector("main > .bar").scrollIntoView({ block: "start" });
    return targetsTimeline || t !== undefined;
  };
  addEventListener("hashchange", ({ newURL }) => {
    if (followLink(new URL(newURL).hash)) playback?.stop();
  });
  if (followLink(location.hash) || !playback || !overview.highlights.length) return;

  // A comparison does not open with its outcome.
  const isAtStart = isMotionAllowed() || runs.length > 1;
  view.set({ t: isAtStart ? playbackStartTime(overview.highlights) : stillFrameTime(runs, overview.highlights) });
  if (!isMotionAllowed()) return;
  playback.start();

  const autoplay = new AbortController();
  const end = () => {
    playback.stop();
    autoplay.abort();
  };
  const { signal } = autoplay;
  /** @param {EventTarget} target */
  const isPlaybackControl = (target) => target instanceof Element && target.closest("#play");
  addEventListener("pointerdown", ({ target }) => (isPlaybackControl(target) ? autoplay.abort() : end()), {
    signal,
    capture: true,
  });
  addEventListener("keydown", ({ key }) => (key === " " || key === "Tab" ? null : end()), { signal, capture: true });
  const observer = new IntersectionObserver((entries) => {
    if (!entries.at(-1).isIntersecting && !signal.aborted) end();
  });
  observer.observe(document.getElementById("opening"));
}

/**
 * @param {View} view
 * @param {Run[]} runs
 */
function setUpRoutineToggle(view, runs) {
  const box = /** @type {HTMLInputElement} */ (document.getElementById("routine"));
  const routineCount = runs.reduce((sum, run) => sum + run.messages.filter((message) => message.isRoutine).length, 0);
  document.getElementById("routine-count").textContent =
    `show ${routineCount.toLocaleString("en")} heartbeats and AppendEntries that had no effect`;
  box.addEventListener("change", () => view.set({ routine: box.checked }));
}

/**
 * Switches to the light theme and expands all tables while printing.
 * @param {() => void} redraw
 */
function setUpPrint(redraw) {
  const { dataset } = document.documentElement;
  /** @type {string | null} */
  let theme = null;
  /** @type {HTMLDetailsElement[]} */
  let opened = [];
  addEventListener("beforeprint", () => {
    theme = dataset.theme ?? null;
    dataset.theme = "light";
    document.documentElement.classList.add("printing");
    opened = [...document.getElementById("tables").querySelectorAll("details")].filter(({ open }) => !open);
    for (const details of opened) details.open = true;
    redraw();
  });
  addEventListener("afterprint", () => {
    if (theme === null) delete dataset.theme;
    else dataset.theme = theme;
    document.documentElement.classList.remove("printing");
    for (const details of opened) details.open = false;
    redraw();
  });
}

/**
 * Creates the Raft view, and shows the button that opens it if any run has Raft state.
 * @param {string} title
 * @param {View} view
 * @param {Run[]} runs
 * @param {Playback} playback
 */
function setUpRaftView(title, view, runs, playback) {
  const button = document.getElementById("open-raft");
  const raftView = new RaftView(document.getElementById("raft"), {
    closeLabel: "Timelines",
    onMove: (position) => {
      playback.stop();
      history.replaceState(null, "", `#${toRaftLink(position)}`);
    },
    onClose: ({ t }) => {
      view.go(t);
      history.replaceState(null, "", toHash(view));
      button.focus();
    },
  });
  raftView.load(title, runs);
  button.hidden = !raftView.runs.length;
  button.addEventListener("click", () => raftView.open({ t: view.t }));
  return raftView;
}

/**
 * Keeps the URL fragment and the view in sync. While the Raft view is open, the fragment holds its position instead.
 * @param {View} view
 * @param {RaftView} raftView
 */
function syncHash(view, raftView) {
  /** @param {string} hash */
  const follow = (hash) => {
    if (raftView.open(fromRaftLink(hash))) return;
    const { from, until, ...changes } = fromHash(hash);
    if (from !== undefined) view.show(from, until, changes);
    else if (changes.t !== undefined) view.go(changes.t, changes);
    else view.set(changes);
  };

  /** @type {ReturnType<typeof setTimeout> | null} */
  let timer = null;
  view.onChange((changed) => {
    if (changed.every((name) => name === "hover")) return;
    clearTimeout(timer);
    timer = setTimeout(() => raftView.isOpen || history.replaceState(null, "", toHash(view)), 250);
  });
  // Use the event's URL: the timer may already have overwritten `location.hash` with the old view.
  addEventListener("hashchange", ({ newURL }) => follow(new URL(newURL).hash));
  follow(location.hash);
}

if (typeof document !== "undefined" && document.getElementById("data")) {
  start().catch((error) => {
    document.getElementById("failed").hidden = false;
    document.getElementById("failed").textContent =
      `Cannot draw the timelines: ${error.message}. The verdicts above are still valid.`;
    throw error;
  });
}
