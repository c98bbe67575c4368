// Shows a `ClusterDiagram` in a page. The picture fills its element, follows the page's theme, and can have buttons on
// its parts. The page must include `cluster.css`.

import {
  boxAlong,
  boxAround,
  findLinkAt,
  layoutCluster,
  linkAnchor,
  nodesOf,
  pointOnCurve,
  requiredHeight,
} from "#viewer/cluster_layout.mjs";
import { describeDiagram, paintCluster, placeNetwork } from "#viewer/cluster_painter.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { renderShape, shape } from "#viewer/svg_tree.mjs";
import { PAGE_THEME } from "#viewer/theme.mjs";

/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @import { ClusterDiagram, ClusterLayout, ClusterViewOptions } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { DiagramTarget } from "#viewer/types/cluster_diagram.d.ts" */
/** @typedef {{ label: string, target: DiagramTarget, box: Box }} Hotspot */

/** The font size in pixels below which the element grows instead. */
const SMALLEST_FONT_SIZE = 10;
/** The thickness in pixels of the button on a partition line, which a finger must be able to hit. */
const PARTITION_BUTTON_SIZE = 32;

/** A cluster diagram in a page. Insert `element`, give it a height, and call `show` whenever the diagram changes. */
export class ClusterView {
  /** @param {ClusterViewOptions} options */
  constructor(options) {
    /** @type {ClusterViewOptions} */
    this.options = options;
    this.picture = buildElement("div");
    this.hotspots = buildElement("div", { class: "spots" });
    this.element = buildElement("div", { class: "ground" }, this.picture, this.hotspots);
    /** @type {ClusterDiagram | null} */
    this.diagram = null;
    /** @type {DiagramTarget | null} The part whose button is marked from the next call of `show`. */
    this.selection = null;
    /** @type {ClusterLayout | null} */
    this.layout = null;
    /** @type {Map<string, HTMLElement>} The buttons by label and target. They are reused, so they keep the focus. */
    this.buttons = new Map();

    new ResizeObserver(() => this.diagram && this.show(this.diagram)).observe(this.element);
    if (options.onSelect && this.isSelectable("link")) this.makeLinksClickable();
  }

  /** @param {ClusterDiagram} diagram */
  show(diagram) {
    this.diagram = diagram;
    this.element.style.setProperty("--required-height", `${requiredHeight(diagram) * SMALLEST_FONT_SIZE}px`);
    const { clientWidth: width, clientHeight: height } = this.element;
    // A hidden element is drawn when it gets a size.
    if (!width || !height) return;

    const inherited = this.options.inheritsFontSize ? parseFloat(getComputedStyle(this.element).fontSize) : undefined;
    this.layout = layoutCluster(diagram, { width, height, minFontSize: inherited, maxFontSize: inherited });
    const description = `${this.options.title}. ${describeDiagram(diagram)}`;
    const attributes = { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": description };
    renderShape(this.picture, shape("svg", attributes, paintCluster(diagram, this.layout, PAGE_THEME)));
    if (this.options.onSelect) this.placeButtons();
  }

  /** @param {"link" | "partition"} kind */
  isSelectable(kind) {
    return (this.options.targets ?? ["link"]).includes(kind);
  }

  placeNetwork() {
    const { diagram, layout } = this;
    return placeNetwork({ diagram, layout, theme: PAGE_THEME, em: layout.em });
  }

  /** Lets the pointer select a link along its whole length. */
  makeLinksClickable() {
    /** @param {MouseEvent} event */
    const linkAt = ({ clientX, clientY }) => {
      const { left, top } = this.element.getBoundingClientRect();
      return findLinkAt(this.layout, this.placeNetwork().links, { x: clientX - left, y: clientY - top });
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
      // Each segment of a partition line has a button.
      let key = JSON.stringify([hotspot.label, hotspot.target]);
      while (this.buttons.has(key)) key += "+";
      const button = unused.get(key) ?? this.addButton(hotspot);
      unused.delete(key);
      this.buttons.set(key, button);
      button.ariaCurrent = JSON.stringify(hotspot.target) === JSON.stringify(this.selection) ? "true" : null;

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
    const network = this.placeNetwork();
    const links = network.links.map((link) => ({
      label: `link ${link.map((node) => names.get(node)).join(" – ")}`,
      target: { link },
      box: boxAround(linkAnchor(layout, link), layout.em, layout.em),
    }));
    const partitions = network.barriers.map((segment) => ({
      label: "heal the partition",
      target: { partition: /** @type {const} */ (true) },
      box: boxAlong(segment, PARTITION_BUTTON_SIZE),
    }));
    const messages = network.messages
      .filter(({ message }) => message.id)
      .map(({ message, curve, box }) => ({
        label: `${message.label} from ${names.get(message.from.node)} to ${names.get(message.to.node)}`,
        target: { message: message.id },
        box: box ?? boxAround(pointOnCurve(curve, message.progress / 2), 1.5 * layout.em, 1.5 * layout.em),
      }));
    const hotspots = [
      ...(this.isSelectable("partition") ? partitions : []),
      ...nodes,
      ...(this.isSelectable("link") ? links : []),
      ...messages,
    ];
    if (!labelClient) return hotspots;

    const clients = layout.sites
      .flatMap(({ site }) => site.clients)
      .map((client) => ({
        label: labelClient(client),
        target: { client: client.id },
        box: layout.clients.get(client.id).side,
      }));
    return [...hotspots, ...clients];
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
