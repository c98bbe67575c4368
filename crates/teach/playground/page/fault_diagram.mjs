// The picture in the configuration form. It shows the faults at one time, and its nodes and links are buttons.

import { ClusterView } from "#viewer/cluster_view.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { activeFaultsAt, faultKindName, sitesWithNodeNames } from "./run_config.mjs";

/** @import { ClusterDiagram } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { ScheduledFault } from "./types/engine.d.ts" */
/** @import { RunConfig } from "./types/page.d.ts" */

/**
 * Returns the one label of a fault on links. A label on each link would hide the others.
 * @param {ScheduledFault} fault
 */
function labelOf(fault) {
  const count = fault.links.length;
  return count === 1 ? faultKindName(fault) : `${faultKindName(fault)}, ${count} links`;
}

/** A cluster diagram of a configuration, and a button for the links between each two sites. */
export class FaultDiagram {
  /**
   * @param {HTMLElement} container
   * @param {{ onLink(ends: string[]): void, onNode(name: string): void, onPartition(): void }} handlers The ends are
   * two nodes or two sites.
   */
  constructor(container, { onLink, onNode, onPartition }) {
    /** @type {string[]} The names of the nodes, by their ID in the diagram. */
    this.names = [];
    this.onLink = onLink;
    this.view = new ClusterView({
      title: "Network",
      onSelect: ({ node, link, partition }) => {
        if (partition) onPartition();
        else if (link) onLink(link.map((end) => this.names[end]));
        else onNode(this.names[node]);
      },
    });
    this.siteLinks = buildElement("p", { class: "row" });
    container.append(this.view.element, this.siteLinks);
  }

  /**
   * @param {RunConfig} config
   * @param {number} ms
   */
  show(config, ms) {
    const sites = sitesWithNodeNames(config);
    this.names = sites.flatMap(({ names }) => names);
    this.view.show(this.toClusterDiagram(sites, activeFaultsAt(config, ms)));
    this.showSiteLinks(sites.map(({ name }) => name));
  }

  /**
   * @param {ReturnType<typeof sitesWithNodeNames>} sites
   * @param {ReturnType<typeof activeFaultsAt>} faults
   * @returns {ClusterDiagram}
   */
  toClusterDiagram(sites, faults) {
    /** @param {string} name */
    const idOf = (name) => this.names.indexOf(name);
    /** @param {string} name */
    const toNode = (name) => {
      const fault = faults.nodes.get(name);
      return { id: idOf(name), name, fault: fault && faultKindName(fault) };
    };

    const blocked = faults.active.flatMap((fault) => fault.blocked_links ?? []);
    const labelled = faults.active.filter((fault) => fault.links?.length && !fault.blocked_links.length);
    return {
      sites: sites.map(({ name, names }) => ({ name, nodes: names.map(toNode) })),
      blockedLinks: blocked.map(([from, to]) => [idOf(from), idOf(to)]),
      linkLabels: labelled.map((fault) => ({ link: fault.links[0].map(idOf), text: labelOf(fault), tone: "bad" })),
    };
  }

  /** @param {string[]} sites */
  showSiteLinks(sites) {
    const pairs = sites.flatMap((site, index) => sites.slice(index + 1).map((other) => [site, other]));
    const buttons = pairs.map((ends) =>
      buildElement("button", { type: "button", onclick: () => this.onLink(ends) }, `Link ${ends.join(" – ")}`),
    );

    // A button that is replaced loses the focus.
    const labels = buttons.map(({ textContent }) => textContent).join("");
    if (labels !== this.siteLinks.textContent) this.siteLinks.replaceChildren(...buttons);
  }
}
