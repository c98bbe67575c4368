// Network diagrams: that of the configuration form, in which every node and link is a button, and those of the lessons.
import { createSvgElement } from "#viewer/elements.mjs";
import { activeFaultsAt, sitesWithNodeNames } from "./run_config.mjs";

/** @import { Box, Point } from "#viewer/types/dom.d.ts" */
/** @import { DiagramSite, NetworkDiagram } from "./types/engine.d.ts" */
/** @import { RunConfig } from "./types/page.d.ts" */

const BOX = { width: 210, pad: 24 };
const GAP = 150;
const TOP = 34;
/** The angle by which each site's ring is rotated from the previous one, in radians, by layout. Keeps nodes clear of links. */
const SITE_ROTATION = { row: 0.35, ring: -1.45 };

/**
 * Wraps shapes in a button that responds to clicks, Enter and Space.
 * @param {string} label
 * @param {string} className
 * @param {SVGElement[]} shapes
 * @param {() => void} onActivate
 */
function button(label, className, shapes, onActivate) {
  const group = createSvgElement("g", { class: className, role: "button", tabindex: 0, "aria-label": label });
  group.append(createSvgElement("title", {}, label), ...shapes);
  group.addEventListener("click", onActivate);
  group.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    onActivate();
  });
  return group;
}

/**
 * Computes the positions of sites and nodes. Two sites are placed side by side. Three or more are placed on a ring, so
 * that no link hides another. Each site's nodes form a ring of their own.
 * @template {{ name: string, names: string[] }} NamedSite
 * @param {NamedSite[]} sites
 */
export function layoutNetwork(sites) {
  const max = Math.max(1, ...sites.map(({ names }) => names.length));
  const radius = max === 1 ? 0 : Math.max(42, max * 13);
  const isRing = sites.length > 2;
  const box = isRing
    ? { width: 2 * radius + 110, height: 2 * radius + 60 }
    : { width: BOX.width, height: 2 * radius + 2 * BOX.pad + 40 };
  const radiusX = sites.length * (box.width / 3.2);
  const radiusY = sites.length * (box.height / 3.2) + 30;

  // As in the ring diagram, the first site is on the right unless it is the west, and the others follow clockwise.
  const isFirstLeft = sites.length < 2 || sites[0].name.includes("west");
  /** @param {number} index */
  const angleOf = (index) => (2 * Math.PI * index) / sites.length + (isFirstLeft ? Math.PI : 0);
  const left = Math.min(...sites.map((_, index) => Math.cos(angleOf(index))));
  const top = Math.min(...sites.map((_, index) => Math.sin(angleOf(index))));

  /** @type {Map<string, Point & { site: string }>} */
  const positions = new Map();
  const boxes = sites.map((site, index) => {
    const column = isFirstLeft ? index : 1 - index;
    const middle = isRing
      ? {
          x: 10 + box.width / 2 + radiusX * (Math.cos(angleOf(index)) - left),
          y: TOP + box.height / 2 + radiusY * (Math.sin(angleOf(index)) - top),
        }
      : { x: 10 + column * (box.width + GAP) + box.width / 2, y: TOP + box.height / 2 };
    const rotation = isRing
      ? angleOf(0) + SITE_ROTATION.ring * (index + 1)
      : -Math.PI / 2 + SITE_ROTATION.row * (index + 1) * (isFirstLeft ? 1 : -1);
    site.names.forEach((name, number) => {
      const angle = (2 * Math.PI * number) / site.names.length + rotation;
      const distance = site.names.length === 1 ? 0 : radius;
      positions.set(name, {
        x: middle.x + distance * Math.cos(angle),
        y: middle.y + distance * Math.sin(angle),
        site: site.name,
      });
    });
    return { ...site, x: middle.x - box.width / 2, y: middle.y - box.height / 2, ...box };
  });

  const width = Math.max(...boxes.map(({ x }) => x), 0) + box.width + 10;
  const height = Math.max(...boxes.map(({ y }) => y), 0) + box.height + 12;
  return { boxes, positions, width, height };
}

/**
 * Returns the points of a polygon around a line, wide enough to be a touch target.
 * @param {{ x1: number, y1: number, x2: number, y2: number }} line
 */
function hitArea({ x1, y1, x2, y2 }) {
  const length = Math.hypot(x2 - x1, y2 - y1) || 1;
  const dx = ((y1 - y2) / length) * 7;
  const dy = ((x2 - x1) / length) * 7;
  return [
    [x1 + dx, y1 + dy],
    [x2 + dx, y2 + dy],
    [x2 - dx, y2 - dy],
    [x1 - dx, y1 - dy],
  ]
    .map((point) => point.join())
    .join(" ");
}

/**
 * Returns every unordered pair of items.
 * @template Item
 * @param {Item[]} list
 */
function pairs(list) {
  return list.flatMap((a, index) => list.slice(index + 1).map((b) => [a, b]));
}

/**
 * Returns the shapes of a site's box and its label.
 * @param {Box} box
 * @param {string} label
 * @param {boolean} [isLabelBelow]
 * @returns {SVGElement[]}
 */
const siteShapes = ({ x, y, width, height }, label, isLabelBelow = false) => [
  createSvgElement("rect", { class: "site", x, y, width, height, rx: 10 }),
  createSvgElement("text", { class: "site-name", x: x + 6, y: isLabelBelow ? y + height + 18 : y - 8 }, label),
];

/**
 * Returns the shapes of a node.
 * @param {string} name
 * @param {Point} point
 * @returns {SVGElement[]}
 */
const nodeShapes = (name, { x, y }) => [
  createSvgElement("circle", { cx: x, cy: y, r: 17 }),
  createSvgElement("text", { x, y: y + 5 }, name),
];

/**
 * Returns a lesson's diagram as an SVG image: the sites and their nodes, and a link from the first site to each other.
 * @param {NetworkDiagram} diagram
 */
export function renderLessonDiagram({ sites }) {
  const { boxes, positions, width, height } = layoutNetwork(sites.map((site) => ({ ...site, names: site.nodes })));
  /**
   * @param {string} className
   * @param {...SVGElement} shapes
   */
  const group = (className, ...shapes) => createSvgElement("g", { class: className }, ...shapes);

  const [from, ...others] = sites.map(({ name }) => boxes.find((box) => box.name === name));
  /** @param {DiagramSite} site */
  const linkLabel = ({ delay_ms }) => (delay_ms === null ? "link down" : `${delay_ms} ms`);
  const links = others.map((to) => {
    const x1 = from.x + from.width / 2;
    const y1 = from.y + from.height / 2;
    const x2 = to.x + to.width / 2;
    const y2 = to.y + to.height / 2;
    const label = createSvgElement(
      "text",
      { class: "link-label", x: (x1 + x2) / 2, y: (y1 + y2) / 2 + 5 },
      linkLabel(to),
    );
    return group(
      to.delay_ms === null ? "broken" : "",
      createSvgElement("line", { x1, y1, x2, y2, class: "wire" }),
      label,
    );
  });

  /** @param {DiagramSite} site */
  const describe = ({ name, nodes }) => `${name} (${nodes.join(", ")})`;
  const description = `From ${describe(from)} ${others.map((to) => `to ${describe(to)}: ${linkLabel(to)}`).join("; ")}`;
  const svg = createSvgElement("svg", {
    class: "network",
    viewBox: `0 0 ${width} ${height + 12}`,
    role: "img",
    "aria-label": description,
  });
  // The links arrive from above, where they would cross a label.
  svg.append(
    ...links,
    ...boxes.flatMap((box) => siteShapes(box, box.name, box.y > from.y)),
    ...[...positions].map((node) => group("node", ...nodeShapes(...node))),
  );
  return svg;
}

/**
 * Draws the network at time `at_ms` and returns the faulty links and nodes. Clicks call `onLink(a, b)` or
 * `onNode(name)`.
 * @param {Element} svg
 * @param {RunConfig} config
 * @param {number} at_ms
 * @param {{ onLink(a: string, b: string): void, onNode(name: string): void }} handlers
 */
export function drawNetwork(svg, config, at_ms, { onLink, onNode }) {
  const focused = document.activeElement?.getAttribute("aria-label");
  const { boxes, positions, width, height } = layoutNetwork(sitesWithNodeNames(config));
  const faulty = activeFaultsAt(config, at_ms);
  // If every site has only one node, links between sites would duplicate the links between nodes.
  const between = boxes.some(({ names }) => names.length > 1) ? pairs(boxes) : [];
  const beside = boxes.length === 2;
  const perRow = Math.max(1, Math.floor(width / 134));
  const rows = beside ? 0 : Math.ceil(between.length / perRow);

  svg.setAttribute("viewBox", `0 0 ${width} ${height + rows * 34}`);
  svg.replaceChildren();
  for (const box of boxes) {
    const clients = box.clients ? `, ${box.clients} client${box.clients > 1 ? "s" : ""}` : "";
    svg.append(...siteShapes(box, `${box.name}${box.standby ? " (standby)" : ""}${clients}`));
  }

  // Add one button per pair of sites, for all links between them.
  for (const [index, [a, b]] of between.entries()) {
    const y = beside ? a.y + a.height - 18 : height + 16 + 34 * Math.floor(index / perRow);
    const x = beside ? (a.x + a.width + b.x) / 2 : 70 + (index % perRow) * 134;
    const name = `${a.name} \u2013 ${b.name}`;
    const shapes = [
      createSvgElement("rect", { x: x - 62, y: y - 13, width: 124, height: 26, rx: 13 }),
      createSvgElement("text", { x, y: y + 4 }, name),
    ];
    // The accessible name must contain the visible label (WCAG 2.5.3).
    svg.append(button(`the link ${name}`, "between", shapes, () => onLink(a.name, b.name)));
  }

  for (const [a, b] of pairs([...positions.keys()])) {
    const from = positions.get(a);
    const to = positions.get(b);
    const fault = faulty.links.get([a, b].sort().join(" "));
    const line = { x1: from.x, y1: from.y, x2: to.x, y2: to.y };
    /** @type {SVGElement[]} */
    const shapes = [
      createSvgElement("polygon", { points: hitArea(line), class: "hit" }),
      createSvgElement("line", { ...line, class: "wire" }),
    ];
    if (fault) {
      const x = (from.x + to.x) / 2;
      const y = (from.y + to.y) / 2;
      shapes.push(createSvgElement("path", { class: "cross", d: `M${x - 5} ${y - 5}l10 10m0-10l-10 10` }));
    }
    const label = `the link ${a} to ${b}${fault ? `, ${fault.fault.replace("_", " ")}` : ""}`;
    svg.append(button(label, fault ? "link broken" : "link", shapes, () => onLink(a, b)));
  }

  for (const [name, { x, y }] of positions) {
    const fault = faulty.nodes.get(name);
    const shapes = nodeShapes(name, { x, y });
    if (fault) shapes.push(createSvgElement("path", { class: "cross", d: `M${x - 13} ${y - 13}l26 26m0-26l-26 26` }));
    const label = `the node ${name}${fault ? `, ${fault.fault.replace("_", " ")}` : ""}`;
    svg.append(button(label, fault ? "node broken" : "node", shapes, () => onNode(name)));
  }

  // Redrawing replaced the focused element, so focus its replacement.
  const base = focused?.split(",")[0];
  /** @type {NodeListOf<SVGElement>} */
  const buttons = svg.querySelectorAll("[role=button]");
  const replacement = [...buttons].find((item) => item.getAttribute("aria-label").split(",")[0] === base);
  replacement?.focus();
  return faulty;
}
