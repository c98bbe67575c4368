// Draws the timeline of one run on a canvas: axis, faults, node roles, client operations and markers.
import { drawCharts, operationAt, operationBarLabel } from "#viewer/charts.mjs";
import { crown } from "#viewer/cluster_shapes.mjs";
import { formatOperation } from "#viewer/format.mjs";
import { drawArrows, drawCross, drawDensity, messageAt, messagesInView } from "#viewer/messages.mjs";
import { FONT_FAMILY } from "#viewer/svg_tree.mjs";
import { TERM_INK, termColour } from "#viewer/theme.mjs";
import { axisLabels, createTimeScale, truncateToWidth } from "#viewer/timeline_layout.mjs";
import { isOperationVisible } from "#viewer/view.mjs";

/** @import { Commit, Fault, GroupSpan, Interval, Operation, Run } from "#viewer/types/model.d.ts" */
/** @import { Connector, TimeScale, TimelineFrame } from "#viewer/types/timeline.d.ts" */
/** @import { TimelineItem, TimelineRows } from "#viewer/types/timeline.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

const COLOURS = /** @type {const} */ ([
  "ink",
  "faint",
  "line",
  "grid",
  "well",
  "paper",
  "bad",
  "warn",
  "ok",
  "late",
  "fail",
  "dot",
  "density",
  "accent",
  "cut",
  "read",
  "write",
  "request",
  "replicate",
  "vote",
  "heartbeat",
]);
/** The width in pixels that a crown takes in a role bar. */
const CROWN_WIDTH = 14;

/** @typedef {ReturnType<typeof readTimelineTheme>} TimelineTheme */

/**
 * Reads the timeline's colours and fonts from the computed style of an element.
 * @param {HTMLElement} element
 */
export function readTimelineTheme(element) {
  // A canvas does not understand `light-dark()`, so let the element's colour resolve each variable.
  const colours = /** @type {Record<(typeof COLOURS)[number], string>} */ ({});
  for (const name of COLOURS) {
    element.style.color = `var(--${name})`;
    colours[name] = getComputedStyle(element).color;
  }
  element.style.color = "";
  return { ...colours, small: `11px ${FONT_FAMILY}`, label: `600 11px ${FONT_FAMILY}` };
}

/**
 * Draws the timeline of a run. Returns the time scale and the visible messages, for hit testing.
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {View} view
 * @param {TimelineRows} rows
 * @param {TimelineTheme} colours
 */
export function drawTimeline(context, run, view, rows, colours) {
  const scale = createTimeScale(view, rows);
  const messages = messagesInView(run, view);

  context.clearRect(0, 0, rows.width, rows.height);
  context.textBaseline = "alphabetic";
  drawAxis(context, rows, scale, colours);
  drawFaults(context, run, rows, scale, colours);
  drawRowGuides(context, run, rows, scale, colours, view);
  withClip(context, rows, scale, () => {
    drawRoleBars(context, run, rows, scale, colours);
    drawOverlaps(context, run, rows, scale, colours);
  });

  const selected = view.operation === null ? null : run.byId.get(view.operation);
  if (messages.arrows) {
    drawArrows(context, messages.shown, rows, scale, colours, selected && evidenceMessageIds(run, selected));
  }
  drawDensity(context, messages.shown, rows, scale, colours);
  withClip(context, rows, scale, () => {
    drawNodeAnnotations(context, run, rows, scale, colours);
    const connectors = findConnectors(run, view, rows, scale);
    drawConnectors(context, connectors, view, colours);
    drawOperations(context, run, view, rows, scale, colours, selected);
    drawCallouts(context, connectors, view, rows, scale, colours);
  });

  drawCharts(context, run, view, rows, scale, colours);
  drawTourStops(context, run, view, rows, scale, colours);
  drawTimeCursors(context, view, rows, scale, colours);
  return { scale, messages };
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {() => void} draw
 */
function withClip(context, rows, scale, draw) {
  context.save();
  context.beginPath();
  context.rect(scale.left, 0, scale.right - scale.left, rows.height);
  context.clip();
  draw();
  context.restore();
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawAxis(context, rows, scale, colours) {
  context.font = colours.small;
  context.textAlign = "center";
  for (const { t, text, middle } of axisLabels(scale, (text) => context.measureText(text).width)) {
    const x = Math.round(scale.x(t)) + 0.5;
    context.strokeStyle = colours.grid;
    context.beginPath();
    context.moveTo(x, rows.axis.height);
    context.lineTo(x, rows.height);
    context.stroke();
    context.fillStyle = colours.faint;
    context.fillText(text, middle, rows.axis.height - 2);
  }
}

/**
 * Draws each fault as a labelled band. A partition also shades the host rows and separates them with a dashed line.
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawFaults(context, run, rows, scale, colours) {
  const bottom = rows.density.y;
  for (const fault of run.faults) {
    if (fault.until < scale.from || fault.from > scale.until) continue;
    const x0 = Math.max(scale.left, scale.x(fault.from));
    const x1 = Math.min(scale.right, scale.x(fault.until));
    const y = rows.faults.y + rows.faults.laneOf.get(fault.index) * 18;
    if (fault.is_partition) {
      context.fillStyle = colours.cut;
      for (const [from, until] of partitionIntervals(fault)) {
        const a = Math.max(scale.left, scale.x(from));
        const b = Math.min(scale.right, scale.x(until));
        if (b > a) context.fillRect(a, rows.faults.y, b - a, bottom - rows.faults.y);
        if (b > a) drawPartitionLines(context, fault, rows, a, b, colours);
      }
    }

    context.fillStyle = fault.is_partition ? colours.bad : colours.warn;
    context.globalAlpha = 0.16;
    context.fillRect(x0, y, x1 - x0, 15);
    context.globalAlpha = 1;
    context.fillRect(x0, y + 13, x1 - x0, 2);

    context.fillStyle = colours.ink;
    context.font = colours.label;
    context.textAlign = "left";
    const text =
      truncateToWidth(context, fault.text.replace(/, from .*$/, ""), x1 - x0 - 8) ||
      truncateToWidth(context, fault.name, x1 - x0 - 6);
    context.fillText(text, x0 + 5, y + 11);
  }
}

/**
 * Returns the intervals in which a partition is in effect. A flapping partition has several.
 * @param {Fault} fault
 */
function partitionIntervals({ from, until, flaps }) {
  const spans = [];
  let since = from;
  for (const [t, isPartitioned] of flaps) {
    if (!isPartitioned && since !== null) spans.push([since, t]);
    since = isPartitioned ? t : null;
  }
  if (since !== null) spans.push([since, until]);
  return spans;
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Fault} fault
 * @param {TimelineRows} rows
 * @param {number} x0
 * @param {number} x1
 * @param {TimelineTheme} colours
 */
function drawPartitionLines(context, fault, rows, x0, x1, colours) {
  const blocked = new Set(fault.links.map(([from, to]) => `${from} ${to}`));
  context.strokeStyle = colours.bad;
  context.lineWidth = 1.6;
  context.setLineDash([6, 4]);
  rows.hosts.slice(1).forEach((row, i) => {
    const above = rows.hosts[i];
    if (!blocked.has(`${above.host} ${row.host}`) && !blocked.has(`${row.host} ${above.host}`)) return;
    context.beginPath();
    context.moveTo(x0, row.top - 1);
    context.lineTo(x1, row.top - 1);
    context.stroke();
  });
  context.setLineDash([]);
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 * @param {View} view
 */
function drawRowGuides(context, run, rows, scale, colours, view) {
  for (const row of rows.hosts) {
    if (view.node === row.host) {
      context.fillStyle = colours.well;
      context.fillRect(0, row.top, scale.right, row.height - 2);
    }
    context.fillStyle = colours.line;
    context.fillRect(scale.left, Math.round(row.y), scale.right - scale.left, 1);
  }

  context.font = colours.small;
  context.textAlign = "right";
  context.fillStyle = colours.faint;
  const { density, lanes } = rows;
  context.fillText("messages", scale.left - 8, density.y + 14);
  context.fillText("dropped", scale.left - 8, density.y + 27);

  for (const [index, site] of run.sites.entries()) {
    if (!site.clients.length) continue;
    const top = rows.laneOf.get(site.clients[0]);
    context.fillText(`${site.name}'s`, scale.left - 8, top + 10);
    if (lanes.pitch * site.clients.length > 26) context.fillText("clients", scale.left - 8, top + 23);
    if (index > 0) {
      context.fillStyle = colours.line;
      context.fillRect(scale.left, top - 2, scale.right - scale.left, 1);
      context.fillStyle = colours.faint;
    }
  }
}

/**
 * Draws role bars: solid for a leader, striped for a candidate, thin for a follower, and dashed for a crashed node.
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawRoleBars(context, run, rows, scale, colours) {
  const shards = run.scopes.filter((scope) => scope !== "all");
  for (const span of run.roles) {
    const row = rows.rowOf.get(span.node);
    const box = boxOf(span, scale);
    if (!row || !box) continue;

    const lanes = span.scope === "all" ? 1 : shards.length;
    const height = row.ribbon / lanes;
    const y = row.y - row.ribbon / 2 + (span.scope === "all" ? 0 : shards.indexOf(span.scope) * height);
    const colour = termColour(span.term);
    context.fillStyle = colour;
    if (span.role === "leader") {
      context.fillRect(box.x, y, box.width, height - (lanes > 1 ? 1 : 0));
    } else if (span.role === "candidate") {
      drawStripes(context, box.x, y, box.width, height, colour);
    } else {
      context.fillRect(box.x, y + height / 2 - 2, box.width, 3);
    }

    const subject =
      span.scope === "all" ? (span.label ?? span.role) : `${run.sites[Number(span.scope)]?.name ?? span.scope}'s keys`;
    const text = `${subject} T${span.term}`;
    if (span.role !== "follower" && box.width > 34 && height >= 8) {
      context.font = height < 12 ? `600 9px ${FONT_FAMILY}` : colours.label;
      context.textAlign = "left";
      const crownWidth = span.role === "leader" && box.width > 60 && height >= 12 ? CROWN_WIDTH : 0;
      if (crownWidth) drawCrown(context, box.x + 5, y + height / 2);

      context.fillStyle = TERM_INK;
      const shown = truncateToWidth(context, text, box.width - 8 - crownWidth) || `T${span.term}`;
      if (span.role === "candidate") {
        const width = context.measureText(shown).width;
        context.fillStyle = colours.paper;
        context.fillRect(box.x + 4, y + 1, width + 6, height - 2);
        context.fillStyle = colours.ink;
      }
      context.fillText(shown, box.x + 7 + crownWidth, y + height / 2 + (height < 12 ? 3 : 4));
    }
  }

  for (const { node, kind, from, until } of run.downtimes) {
    const row = rows.rowOf.get(node);
    const box = boxOf({ from, until }, scale);
    if (!row || !box) continue;
    const y = row.y - row.ribbon / 2 - 2;
    context.fillStyle = colours.paper;
    context.fillRect(box.x, y, box.width, row.ribbon + 4);
    context.strokeStyle = kind === "down" ? colours.bad : colours.warn;
    context.setLineDash(kind === "down" ? [3, 3] : []);
    context.strokeRect(box.x + 0.5, y + 0.5, box.width, row.ribbon + 3);
    context.setLineDash([]);

    context.fillStyle = colours.ink;
    context.font = colours.label;
    context.textAlign = "center";
    if (box.width > 60) context.fillText(kind === "down" ? "× crashed" : "‖ paused", box.x + box.width / 2, row.y + 4);
  }
}

/**
 * Draws the crown of the cluster diagrams, from `x` and centred on `y`.
 * @param {CanvasRenderingContext2D} context
 * @param {number} x
 * @param {number} y
 */
function drawCrown(context, x, y) {
  const { points, fill, stroke } = crown({ x, y: y - 5, width: 12, height: 9 }, {}).attributes;
  const outline = new Path2D(`M${points}z`);
  context.fillStyle = String(fill);
  context.fill(outline);
  context.strokeStyle = String(stroke);
  context.stroke(outline);
}

/**
 * @param {Interval} interval
 * @param {TimeScale} scale
 */
function boxOf({ from, until }, scale) {
  if (until < scale.from || from > scale.until) return null;
  const x = Math.max(scale.left, scale.x(from));
  return { x, width: Math.max(1, Math.min(scale.right, scale.x(until)) - x) };
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {number} x
 * @param {number} y
 * @param {number} width
 * @param {number} height
 * @param {string} colour
 */
function drawStripes(context, x, y, width, height, colour) {
  context.save();
  context.beginPath();
  context.rect(x, y, width, height);
  context.clip();
  context.strokeStyle = colour;
  context.lineWidth = 2;
  context.beginPath();
  for (let at = x - height - (x % 7); at < x + width; at += 7) {
    context.moveTo(at, y + height);
    context.lineTo(at + height, y);
  }
  context.stroke();
  context.lineWidth = 1;
  context.strokeRect(x + 0.5, y + 0.5, width - 1, height - 1);
  context.restore();
}

/**
 * Marks split-brain in red. Uses ochre for other concurrent leaders and for a majority that is connected but unavailable.
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawOverlaps(context, run, rows, scale, colours) {
  for (const span of run.overlaps) {
    // The two labels would cover each other.
    const hasSplitBrain = run.splitBrains.some(({ from, until }) => from < span.until && span.from < until);
    drawGroupMarker(context, span, hasSplitBrain ? "" : "two leaders", colours.warn, rows, scale, colours);
  }
  for (const span of run.splitBrains) {
    drawGroupMarker(context, span, "split-brain", colours.bad, rows, scale, colours);
  }
  for (const span of run.stalls) {
    drawGroupMarker(context, span, "connected but unavailable", colours.warn, rows, scale, colours);
  }
}

/**
 * Marks a group of nodes by drawing a bar under each node. The bars are joined at the start of the interval.
 * @param {CanvasRenderingContext2D} context
 * @param {GroupSpan} span
 * @param {string} text
 * @param {string} colour
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawGroupMarker(context, { from, until, nodes }, text, colour, rows, scale, colours) {
  const box = boxOf({ from, until }, scale);
  if (!box) return;
  const nodeRows = nodes.map((node) => rows.rowOf.get(node)).filter(Boolean);
  context.fillStyle = colour;
  for (const row of nodeRows) context.fillRect(box.x, row.y + row.ribbon / 2 + 1, box.width, 3);
  const top = Math.min(...nodeRows.map((row) => row.y + row.ribbon / 2));
  const bottom = Math.max(...nodeRows.map((row) => row.y + row.ribbon / 2 + 4));
  context.fillRect(box.x, top, 2, bottom - top);
  if (box.width > 30 + 6 * text.length) {
    context.font = colours.label;
    context.textAlign = "left";
    context.fillText(text, box.x + 6, top + 15);
  }
}

/**
 * Draws, below each role bar, the leader that the node follows and its commit index.
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawNodeAnnotations(context, run, rows, scale, colours) {
  context.font = colours.small;
  context.textAlign = "left";
  for (const row of rows.hosts.filter(({ isNode }) => isNode)) {
    const y = row.y + row.ribbon / 2 + 13;
    let free = -Infinity;
    context.fillStyle = colours.faint;
    for (const belief of run.beliefs.filter(({ node }) => node === row.host)) {
      const box = boxOf(belief, scale);
      if (!box || belief.leader === row.host || box.x < free) continue;
      const text =
        belief.leader === null ? `T${belief.term} no leader` : `T${belief.term} follows ${run.name(belief.leader)}`;
      const width = context.measureText(text).width;
      if (box.width < Math.min(width, 40)) continue;
      const shown = truncateToWidth(context, text, box.width);
      drawOutlinedText(context, shown, box.x + 2, y, colours);
      free = box.x + context.measureText(shown).width + 10;
    }
    drawCommits(context, run.commits.get(row.host), y, free, scale, colours);
  }
}

/**
 * Draws text with an outline so that it stays legible over lines.
 * @param {CanvasRenderingContext2D} context
 * @param {string} text
 * @param {number} x
 * @param {number} y
 * @param {TimelineTheme} colours
 */
function drawOutlinedText(context, text, x, y, colours) {
  context.strokeStyle = colours.paper;
  context.lineWidth = 3;
  context.lineJoin = "round";
  context.strokeText(text, x, y);
  context.fillText(text, x, y);
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Commit[]} commits
 * @param {number} y
 * @param {number} free
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawCommits(context, commits, y, free, scale, colours) {
  let next = Math.max(free, scale.left);
  let low = 0;
  while (low < commits.length && commits[low].t < scale.from) low++;
  for (let i = Math.max(0, low - 1); i < commits.length && commits[i].t <= scale.until; i++) {
    const x = Math.max(scale.left, scale.x(commits[i].t));
    if (x < next) continue;
    drawOutlinedText(context, `c${commits[i].index}`, x, y, colours);
    next = x + 64;
  }
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {View} view
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 * @param {Operation | null} selected
 */
function drawOperations(context, run, view, rows, scale, colours, selected) {
  const { pitch } = rows.lanes;
  const height = pitch - 3;
  for (const operation of run.operations) {
    if (operation.start > scale.until || operation.end < scale.from) continue;
    const y = rows.laneOf.get(operation.client);
    if (y === undefined) continue;

    const x = scale.x(operation.start);
    const width = Math.max(1.5, scale.x(operation.end) - x);
    const evidence = run.evidence.has(operation.id);
    context.globalAlpha = isOperationVisible(view, operation) ? 1 : 0.12;
    const unknown = operation.status === "info";
    if (unknown) {
      drawOpenEnded(context, x, y, width, height, colours);
    } else {
      context.fillStyle =
        operation.status === "fail" ? colours.fail : operation.op === "get" ? colours.read : colours.write;
      context.fillRect(x, y, width, height);
    }
    if (operation.status === "fail") {
      context.strokeStyle = colours.ink;
      drawCross(context, x + width / 2, y + height / 2, Math.min(3, height / 2));
    }

    if (evidence) {
      context.strokeStyle = context.fillStyle = colours.bad;
      context.lineWidth = 1.5;
      if (width > 4) context.strokeRect(x - 0.5, y - 0.5, width + 1, height + 1);
      else context.fillRect(x, y + height - 3, Math.max(2, width), 3);
    }
    if (operation === selected) {
      context.strokeStyle = colours.accent;
      context.lineWidth = 2.5;
      context.strokeRect(x - 2.5, y - 2.5, width + 5, height + 5);
    }

    const letter = run.differenceMarks.get(operation.id);
    if (letter) drawDifferenceMark(context, letter, x, y + height / 2, colours);
    if (pitch > 12) drawBarText(context, run, operation, x, y + height - 2.5, width, scale, colours);
    context.globalAlpha = 1;
  }
}

/**
 * Draws the letter that marks the first operation whose result differs between systems.
 * @param {CanvasRenderingContext2D} context
 * @param {string} letter
 * @param {number} x
 * @param {number} y
 * @param {TimelineTheme} colours
 */
function drawDifferenceMark(context, letter, x, y, colours) {
  context.fillStyle = colours.accent;
  context.beginPath();
  context.arc(x - 8, y, 7, 0, 7);
  context.fill();
  context.fillStyle = colours.paper;
  context.font = colours.label;
  context.textAlign = "center";
  context.fillText(letter, x - 8, y + 4);
}

/**
 * Draws an operation's label on its bar, or beside the bar if there is enough room before the next operation.
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {Operation} operation
 * @param {number} x
 * @param {number} y
 * @param {number} width
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawBarText(context, run, operation, x, y, width, scale, colours) {
  context.font = colours.small;
  context.textAlign = "left";
  const left = Math.max(x, scale.left);
  const text = operationBarLabel(operation, x + width - left);
  if (text) {
    const onDark = operation.op !== "get" && operation.status === "ok";
    context.fillStyle = onDark ? colours.paper : colours.ink;
    context.fillText(text, left + 4, y);
    return;
  }

  const next = run.nextOfClient.get(operation.id);
  const room = (next ? scale.x(next.start) : scale.right) - (x + width) - 8;
  const full = `${formatOperation(operation)}${operation.by === null ? "" : ` by ${run.name(operation.by)}`}`;
  const beside = [full, formatOperation(operation)].find((text) => text.length * 6.2 < room);
  if (!beside) return;
  const isEvidence = run.evidence.has(operation.id);
  context.fillStyle = isEvidence ? colours.ink : colours.faint;
  // A certificate's connector passes under the labels of its operations.
  if (isEvidence) drawOutlinedText(context, beside, x + width + 4, y, colours);
  else context.fillText(beside, x + width + 4, y);
}

/**
 * Returns the IDs of the messages in the certificates that cite an operation.
 * @param {Run} run
 * @param {Operation} operation
 */
function evidenceMessageIds(run, operation) {
  const messages = (run.evidence.get(operation.id) ?? []).flatMap(
    ({ at }) => run.outcome.violations[at].certificate.messages ?? [],
  );
  return new Set(messages.map(({ host, number }) => `m${host}.${number}`));
}

/**
 * Draws an operation with an unknown result: a dashed bar, with an arrow from the time at which the client gave up.
 * @param {CanvasRenderingContext2D} context
 * @param {number} x
 * @param {number} y
 * @param {number} width
 * @param {number} height
 * @param {TimelineTheme} colours
 */
function drawOpenEnded(context, x, y, width, height, colours) {
  context.fillStyle = colours.warn;
  context.globalAlpha *= 0.55;
  context.fillRect(x, y, width, height);
  context.globalAlpha = Math.min(1, context.globalAlpha / 0.55);

  const end = x + width;
  const middle = y + height / 2;
  context.strokeStyle = colours.warn;
  context.lineWidth = 1.5;
  context.setLineDash([3, 2]);
  context.beginPath();
  context.moveTo(x, y + height - 0.5);
  context.lineTo(end, y + height - 0.5);
  context.moveTo(x, y + 0.5);
  context.lineTo(end, y + 0.5);
  context.stroke();
  context.setLineDash([]);

  context.beginPath();
  context.moveTo(end, middle);
  context.lineTo(end + 9, middle);
  context.moveTo(end + 5, middle - 3);
  context.lineTo(end + 9, middle);
  context.lineTo(end + 5, middle + 3);
  context.stroke();
}

/**
 * Returns the pairs of operations to join with a line: one pair for each split-brain certificate, and one for a lost
 * write if that write is selected.
 * @param {Run} run
 * @param {View} view
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 */
function findConnectors(run, view, rows, scale) {
  return run.outcome.violations.flatMap(({ check, certificate }, at) => {
    const ids = certificate.operations ?? [];
    const selected = view.operation !== null && ids.includes(view.operation);
    if (ids.length < 2 || !run.safetyChecks[at] || !(check === "split_brain" || (selected && check === "lost_write"))) {
      return [];
    }
    const operations = ids
      .slice(0, 2)
      .map((id) => run.byId.get(id))
      .filter(Boolean);
    if (operations.length < 2 || operations.every(({ end }) => end < scale.from || end > scale.until)) return [];
    const [a, b] = operations.map((operation) => ({
      x: scale.x(operation.end),
      y: rows.laneOf.get(operation.client) + (rows.lanes.pitch - 3) / 2,
      operation,
    }));
    return [{ a, b, check, chosen: selected }];
  });
}

/**
 * Draws the connectors. Must run before the operations are drawn, so that no line crosses a label.
 * @param {CanvasRenderingContext2D} context
 * @param {Connector[]} connectors
 * @param {View} view
 * @param {TimelineTheme} colours
 */
function drawConnectors(context, connectors, view, colours) {
  for (const { a, b, chosen: selected } of connectors) {
    const bend = Math.max(14, Math.abs(b.x - a.x) / 3);
    context.strokeStyle = colours.bad;
    context.lineWidth = selected ? 2.5 : 1.3;
    context.globalAlpha = selected || view.operation === null ? 1 : 0.5;
    context.beginPath();
    context.moveTo(a.x, a.y);
    context.bezierCurveTo(a.x + bend, a.y, b.x + bend, b.y, b.x, b.y);
    context.stroke();
    context.fillStyle = colours.bad;
    for (const { x, y } of [a, b]) {
      context.beginPath();
      context.arc(x, y, selected ? 3.5 : 2.5, 0, 7);
      context.fill();
    }
    context.globalAlpha = 1;
  }
}

/**
 * Draws the labels of the connectors in the free space above the client rows.
 * @param {CanvasRenderingContext2D} context
 * @param {Connector[]} connectors
 * @param {View} view
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawCallouts(context, connectors, view, rows, scale, colours) {
  /** @type {{ left: number, width: number }[]} */
  const callouts = [];
  for (const { a, b, check, chosen: selected } of connectors) {
    if (!selected && (view.operation !== null || scale.until - scale.from >= 4000)) continue;
    const text =
      check === "lost_write"
        ? `lost: ${formatOperation(a.operation)}`
        : `${formatOperation(a.operation)}  ✗  ${formatOperation(b.operation)}`;
    drawCallout(context, text, Math.max(a.x, b.x), Math.min(a.y, b.y), rows, scale, colours, callouts);
  }
}

/**
 * Draws a boxed label with a line down to `(x, y)`, unless it would overlap one of `callouts`.
 * @param {CanvasRenderingContext2D} context
 * @param {string} text
 * @param {number} x
 * @param {number} y
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 * @param {{ left: number, width: number }[]} callouts
 */
function drawCallout(context, text, x, y, rows, scale, colours, callouts) {
  context.font = colours.label;
  context.textAlign = "left";
  const width = context.measureText(text).width + 10;
  const left = Math.max(scale.left, Math.min(x - width / 2, scale.right - width));
  const middle = rows.lanes.y - 12;
  if (callouts.some((other) => other.left < left + width && left < other.left + other.width)) return;
  callouts.push({ left, width });

  context.strokeStyle = colours.bad;
  context.lineWidth = 1;
  context.beginPath();
  context.moveTo(x, middle + 8);
  context.lineTo(x, y);
  context.stroke();

  context.fillStyle = colours.paper;
  context.fillRect(left, middle - 8, width, 16);
  context.strokeRect(left + 0.5, middle - 7.5, width - 1, 15);
  context.fillStyle = colours.ink;
  context.fillText(text, left + 5, middle + 4);
}

/**
 * Draws the numbered tour stops on the axis.
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {View} view
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawTourStops(context, run, view, rows, scale, colours) {
  let free = -Infinity;
  for (const [index, stop] of view.tour.entries()) {
    if (stop.t < scale.from || stop.t > scale.until || !stop.panels[run.index].claim) continue;

    const x = scale.x(stop.t);
    // Shift numbers that would overlap to the right.
    const disc = Math.min(Math.max(x, free), scale.right - 8);
    free = disc + 18;
    const current = view.stop === index;

    context.strokeStyle = colours.accent;
    context.globalAlpha = current ? 1 : 0.55;
    context.lineWidth = 1;
    context.setLineDash([2, 3]);
    context.beginPath();
    context.moveTo(x, 16);
    context.lineTo(x, rows.lanes.y + rows.lanes.height);
    context.stroke();
    context.setLineDash([]);
    context.globalAlpha = 1;

    context.fillStyle = current ? colours.accent : colours.paper;
    context.beginPath();
    context.arc(disc, 9, 8, 0, 7);
    context.fill();
    context.stroke();
    context.fillStyle = current ? colours.paper : colours.accent;
    context.font = colours.label;
    context.textAlign = "center";
    context.fillText(String(index + 1), disc, 13);
  }
}

/**
 * Draws a line at the current time, and a thinner one at the time under the pointer.
 * @param {CanvasRenderingContext2D} context
 * @param {View} view
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawTimeCursors(context, view, rows, scale, colours) {
  for (const [t, width] of [
    [view.hover, 1],
    [view.t, 2],
  ]) {
    if (t === null || t < scale.from || t > scale.until) continue;
    context.fillStyle = width === 1 ? colours.faint : colours.accent;
    context.fillRect(Math.round(scale.x(t)) - width / 2, 18, width, rows.height - 18);
  }
}

/**
 * Returns the operation, message, node or fault under a point, or null.
 * @param {Run} run
 * @param {TimelineRows} rows
 * @param {TimelineFrame} frame
 * @param {number} x
 * @param {number} y
 * @returns {TimelineItem | null}
 */
export function hitTestTimeline(run, rows, frame, x, y) {
  const { scale, messages } = frame;
  if (x < scale.left || x > scale.right) return null;

  const { lanes, faults } = rows;
  if (y >= lanes.y && y < lanes.y + lanes.height) {
    const operation = operationAt(run.operations, rows, scale, x, y);
    return operation && { operation };
  }
  if (y >= faults.y && y < faults.y + faults.height) {
    const t = scale.t(x);
    const lane = Math.floor((y - faults.y) / 18);
    const fault = run.faults.find(
      (candidate) => faults.laneOf.get(candidate.index) === lane && candidate.from <= t && t <= candidate.until,
    );
    return fault ? { fault } : null;
  }

  const message = messages.arrows ? messageAt(messages.shown, rows, scale, x, y) : null;
  if (message) return { message };
  const row = rows.hosts.find(({ top, height, isNode }) => isNode && y >= top && y < top + height);
  return row ? { node: row.host } : null;
}
