// Shows a `ClusterDiagram` in a page. The picture fills its element, follows the page's theme, and can have buttons on
// its nodes, links and clients. The page must include `cluster.css`.

import {
  boxAround,
  findLinkAt,
  layoutCluster,
  linkAnchor,
  nodePairs,
  nodesOf,
  requiredHeight,
} from "#viewer/cluster_layout.mjs";
import { describeDiagram, paintCluster } from "#viewer/cluster_painter.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { renderShape, shape } from "#viewer/svg_tree.mjs";

/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @import { ClusterDiagram, ClusterLayout, ClusterViewOptions } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { DiagramTarget, DiagramTheme } from "#viewer/types/cluster_diagram.d.ts" */
/** @typedef {{ label: string, target: DiagramTarget, box: Box }} Hotspot */

/** @type {DiagramTheme} */
const PAGE_THEME = {
  ink: "var(--ink)",
  faint: "var(--faint)",
  line: "var(--line)",
  well: "var(--well)",
  paper: "var(--paper)",
  accent: "var(--accent)",
  good: "var(--good)",
  bad: "var(--bad)",
};
/** The font size in pixels below which the element grows instead. */
const SMALLEST_FONT_SIZE = 10;

/** A cluster diagram in a page. Insert `element`, give it a height, and call `show` whenever the diagram changes. */
export class ClusterView {
  /** @param {ClusterViewOptions} options */
  constructor(options) {
    this.options = options;
    this.picture = buildElement("div");
    this.hotspots = buildElement("div", { class: "spots" });
    this.element = buildElement("div", { class: "ground" }, this.picture, this.hotspots);
    /** @type {ClusterDiagram | null} */
    this.diagram = null;
    /** @type {ClusterLayout | null} */
    this.layout = null;
    /** @type {Map<string, HTMLElement>} The buttons by label and target. They are reused, so they keep the focus. */
    this.buttons = new Map();

    new ResizeObserver(() => this.diagram && this.show(this.diagram)).observe(this.element);
    if (options.onSelect) this.makeLinksClickable();
  }

  /** @param {ClusterDiagram} diagram */
  show(diagram) {
    this.diagram = diagram;
    this.element.style.setProperty("--required-height", `${requiredHeight(diagram) * SMALLEST_FONT_SIZE}px`);
    const { clientWidth: width, clientHeight: height } = this.element;
    // A hidden element is drawn when it gets a size.
    if (!width || !height) return;

    this.layout = layoutCluster(diagram, { width, height });
    const description = `${this.options.title}. ${describeDiagram(diagram)}`;
    const attributes = { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": description };
    renderShape(this.picture, shape("svg", attributes, paintCluster(diagram, this.layout, PAGE_THEME)));
    if (this.options.onSelect) this.placeButtons();
  }

  /** Lets the pointer select a link along its whole length. */
  makeLinksClickable() {
    /** @param {MouseEvent} event */
    const linkAt = ({ clientX, clientY }) => {
      const { left, top } = this.element.getBoundingClientRect();
      return findLinkAt(this.layout, { x: clientX - left, y: clientY - top });
    };

    this.picture.addEventListener("pointermove", (event) => {
      this.picture.style.cursor = linkAt(event) ? "pointer" : "";
    });
    this.picture.addEventListener("click", (event) => {
      const link = linkAt(event);
      if (link) this.options.onSelect({ link }, { x: event.clientX, y: event.clientY });
    });
  }

  placeButtons() {
    const unused = this.buttons;
    this.buttons = new Map();

    for (const hotspot of this.listHotspots()) {
      const key = JSON.stringify([hotspot.label, hotspot.target]);
      const button = unused.get(key) ?? this.addButton(hotspot);
      unused.delete(key);
      this.buttons.set(key, button);

      const { x, y, width, height } = hotspot.box;
      Object.assign(button.style, { left: `${x}px`, top: `${y}px`, width: `${width}px`, height: `${height}px` });
    }
    for (const button of unused.values()) button.remove();
  }

  /** @returns {Hotspot[]} */
  listHotspots() {
    const { diagram, layout } = this;
    const { labelClient } = this.options;
    const names = new Map(nodesOf(diagram).map(({ id, name }) => [id, name]));

    const nodes = [...names].map(([node, name]) => ({
      label: `node ${name}`,
      target: { node },
      box: layout.nodes.get(node).body,
    }));
    const links = nodePairs([...names.keys()]).map((link) => ({
      label: `link ${link.map((node) => names.get(node)).join(" – ")}`,
      target: { link },
      box: boxAround(linkAnchor(layout, link), layout.em, layout.em),
    }));
    if (!labelClient) return [...nodes, ...links];

    const clients = layout.sites
      .flatMap(({ site }) => site.clients)
      .map((client) => ({
        label: labelClient(client),
        target: { client: client.id },
        box: layout.clients.get(client.id).side,
      }));
    return [...nodes, ...links, ...clients];
  }

  /** @param {Hotspot} hotspot */
  addButton({ label, target }) {
    const { title, onSelect } = this.options;
    const button = buildElement("button", { type: "button", "aria-label": `${title}: ${label}`, title: label });
    button.addEventListener("click", () => {
      const { left, width, bottom } = button.getBoundingClientRect();
      onSelect(target, { x: left + width / 2, y: bottom });
    });
    this.hotspots.append(button);
    return button;
  }
}
