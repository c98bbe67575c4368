// Draws messages as arrows between host rows, and as a histogram over time.
import { itemsInRange } from "#viewer/timeline_layout.mjs";
import { isMessageVisible } from "#viewer/view.mjs";

/** @import { TimelineTheme } from "#viewer/timeline.mjs" */
/** @import { Message, Run } from "#viewer/types/model.d.ts" */
/** @import { Arrow, TimeScale, TimelineRows, VisibleMessages } from "#viewer/types/timeline.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/** Maximum number of arrows in a pane. More would be unreadable, so only the histogram is drawn. */
export const MAX_ARROWS = 1200;

/**
 * Builds an index for finding messages by time range.
 * @param {Message[]} messages
 */
export function indexMessages(messages) {
  return {
    starts: Float64Array.from(messages, (message) => message.sent),
    longest: messages.reduce((longest, message) => Math.max(longest, message.last - message.sent), 0),
  };
}

/**
 * Returns the messages that are in flight during the view's time range, with counts of those that are hidden.
 * @param {Run} run
 * @param {View} view
 * @returns {VisibleMessages}
 */
export function messagesInView(run, view) {
  const { starts, longest } = run.messageIndex;
  const all = itemsInRange(run.messages, starts, longest, view.from, view.until, (message) => message.last);
  const shown = all.filter((message) => isMessageVisible(view, message));
  const routine = all.reduce((sum, message) => sum + (message.isRoutine && !view.routine ? 1 : 0), 0);
  return { shown, routine, filtered: all.length - shown.length - routine, arrows: shown.length <= MAX_ARROWS };
}

/**
 * Returns the colour of a kind of message and of its replies.
 * @param {string} kind
 * @param {TimelineTheme} colours
 */
function messageColour(kind, colours) {
  switch (kind.replace(/_reply$/, "")) {
    case "append_entries":
    case "install_snapshot":
    case "anti_entropy":
    case "replicate":
      return colours.replicate;
    case "vote":
      return colours.vote;
    case "heartbeat":
      return colours.heartbeat;
    default:
      return colours.request;
  }
}

/**
 * Returns the end points of a message's arrow, or null if one of its hosts has no row.
 * @param {Message} message
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @returns {Arrow | null}
 */
export function arrowCoordinates(message, rows, scale) {
  const from = rows.rowOf.get(message.from);
  const to = rows.rowOf.get(message.to);
  if (!from || !to) return null;

  const down = to.y > from.y ? 1 : -1;
  const y0 = from.y + (down * from.ribbon) / 2;
  const y1 = to.y - (down * to.ribbon) / 2;
  const isDropped = message.delivery === "dropped";
  return {
    x0: scale.x(message.sent),
    y0,
    // The arrow of a dropped message ends halfway.
    x1: isDropped ? Math.max(scale.x(message.end), scale.x(message.sent) + 4) : scale.x(message.end),
    y1: isDropped || message.delivery === "open" ? (y0 + y1) / 2 : y1,
    yTo: y1,
  };
}

/**
 * Returns whether a message waited on a broken connection and was dropped long after it was sent.
 * @param {Message} message
 */
const isLateDrop = (message) => message.delivery === "dropped" && message.end - message.sent > 60;
/** Length in pixels of the stub drawn at each end of a late drop. */
const STUB_LENGTH = 14;

/**
 * Draws message arrows. Messages whose IDs are in `selected` are drawn thicker and on top.
 * @param {CanvasRenderingContext2D} context
 * @param {Message[]} shown
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 * @param {Set<string> | null} selected
 */
export function drawArrows(context, shown, rows, scale, colours, selected) {
  context.save();
  context.beginPath();
  context.rect(scale.left, 0, scale.right - scale.left, rows.height);
  context.clip();

  const opacity = shown.length > 500 ? 0.45 : shown.length > 150 ? 0.65 : 0.9;
  /** @param {Message} message */
  const isSelected = (message) => selected?.has(message.id) ?? false;
  /**
   * @param {Message} message
   * @param {number} alpha
   * @param {number} width
   */
  const draw = (message, alpha, width) => {
    const line = arrowCoordinates(message, rows, scale);
    if (line) drawArrow(context, message, line, scale, colours, alpha, shown.length < 400 || width > 2, width);
  };
  for (const message of shown) draw(message, opacity, 1.1);
  for (const message of shown.filter(isSelected)) draw(message, 1, 3);
  context.restore();
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Message} message
 * @param {Arrow} line
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 * @param {number} alpha
 * @param {boolean} heads
 * @param {number} width
 */
function drawArrow(context, message, line, scale, colours, alpha, heads, width) {
  const isDropped = message.delivery === "dropped";
  const colour = isDropped ? colours.bad : messageColour(message.kind, colours);
  const isStubbed = isLateDrop(message) && width < 2;
  context.globalAlpha = isStubbed ? 0.5 : isDropped ? Math.max(alpha, 0.7) : alpha;
  context.strokeStyle = context.fillStyle = width > 2 ? colours.accent : colour;
  context.lineWidth = width;
  context.setLineDash(message.held ? [2, 4] : message.delay > 0 ? [7, 3] : []);

  context.beginPath();
  const dx = line.x1 - line.x0;
  const dy = line.y1 - line.y0;
  // Draw only the ends of a late drop, because the full line would cross the whole pane.
  const stub = isStubbed ? Math.min(0.5, STUB_LENGTH / Math.hypot(dx, dy)) : 0.5;
  context.moveTo(line.x0, line.y0);
  context.lineTo(line.x0 + dx * stub, line.y0 + dy * stub);
  context.moveTo(line.x1 - dx * stub, line.y1 - dy * stub);
  context.lineTo(line.x1, line.y1);
  context.stroke();
  context.setLineDash([]);

  if (isDropped) {
    context.globalAlpha = Math.max(context.globalAlpha, 0.6);
    drawCross(context, line.x1, line.y1, 3.5);
  } else if (heads && message.delivery !== "open") {
    drawHead(context, line, message.delivery === "discarded");
  }

  for (const arrival of message.arrivals.slice(1)) {
    // Each additional delivery of a duplicated message gets its own dotted line.
    context.setLineDash([1, 3]);
    context.beginPath();
    context.moveTo(line.x0, line.y0);
    context.lineTo(scale.x(arrival), line.yTo);
    context.stroke();
    context.setLineDash([]);
    context.beginPath();
    context.arc(scale.x(arrival), line.yTo, 2.4, 0, 7);
    context.stroke();
  }
  context.globalAlpha = 1;
}

/**
 * Draws the cross that marks a dropped message or a failed operation.
 * @param {CanvasRenderingContext2D} context
 * @param {number} x
 * @param {number} y
 * @param {number} size
 */
export function drawCross(context, x, y, size) {
  context.lineWidth = 1.6;
  strokeCross(context, x, y, size);
}

/**
 * Draws a cross with the context's current line width.
 * @param {CanvasRenderingContext2D} context
 * @param {number} x
 * @param {number} y
 * @param {number} size
 */
function strokeCross(context, x, y, size) {
  context.beginPath();
  context.moveTo(x - size, y - size);
  context.lineTo(x + size, y + size);
  context.moveTo(x - size, y + size);
  context.lineTo(x + size, y - size);
  context.stroke();
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Arrow} arrow
 * @param {boolean} hollow
 */
function drawHead(context, { x0, y0, x1, y1 }, hollow) {
  const angle = Math.atan2(y1 - y0, x1 - x0);
  context.save();
  context.translate(x1, y1);
  context.rotate(angle);
  context.beginPath();
  context.moveTo(0, 0);
  context.lineTo(-6, 2.6);
  context.lineTo(-6, -2.6);
  context.closePath();
  if (hollow) context.stroke();
  else context.fill();
  context.restore();
}

/**
 * Draws a histogram of sent messages on one scale: delivered messages above the axis, dropped ones below.
 * @param {CanvasRenderingContext2D} context
 * @param {Message[]} shown
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
export function drawDensity(context, shown, rows, scale, colours) {
  const { y, height } = rows.density;
  const bins = Math.max(1, Math.floor((scale.right - scale.left) / 3));
  const arrived = new Uint32Array(bins);
  const lost = new Uint32Array(bins);
  const perBin = bins / (scale.until - scale.from);
  for (const message of shown) {
    const bin = Math.floor((message.sent - scale.from) * perBin);
    if (bin < 0 || bin >= bins) continue;
    if (message.delivery === "dropped") lost[bin]++;
    else arrived[bin]++;
  }

  const max = Math.max(
    1,
    arrived.reduce((a, b) => Math.max(a, b), 0),
    lost.reduce((a, b) => Math.max(a, b), 0),
  );
  const middle = y + height * 0.62;
  const binWidth = (scale.right - scale.left) / bins;
  for (let bin = 0; bin < bins; bin++) {
    const x = scale.left + bin * binWidth;
    context.fillStyle = colours.density;
    const up = (arrived[bin] / max) * height * 0.62;
    context.fillRect(x, middle - up, Math.max(1, binWidth - 0.5), up);
    context.fillStyle = colours.bad;
    const down = (lost[bin] / max) * height * 0.62;
    context.fillRect(x, middle + 1, Math.max(1, binWidth - 0.5), Math.min(down, height * 0.38));
  }

  context.fillStyle = colours.line;
  context.fillRect(scale.left, middle, scale.right - scale.left, 1);
}

/**
 * Returns the message whose arrow is nearest to a point, or null if none is within 6 pixels.
 * @param {Message[]} shown
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {number} x
 * @param {number} y
 */
export function messageAt(shown, rows, scale, x, y) {
  /** @type {Message | null} */
  let nearest = null;
  let distance = 6;
  for (const message of shown) {
    const line = arrowCoordinates(message, rows, scale);
    if (!line) continue;
    const dx = line.x1 - line.x0;
    const dy = line.y1 - line.y0;
    const along = Math.min(1, Math.max(0, ((x - line.x0) * dx + (y - line.y0) * dy) / (dx * dx + dy * dy || 1)));
    const isDrawn =
      !isLateDrop(message) ||
      along * Math.hypot(dx, dy) < STUB_LENGTH ||
      (1 - along) * Math.hypot(dx, dy) < STUB_LENGTH;
    const offset = isDrawn ? Math.hypot(x - line.x0 - along * dx, y - line.y0 - along * dy) : Infinity;
    if (offset < distance) {
      nearest = message;
      distance = offset;
    }
  }
  return nearest;
}
