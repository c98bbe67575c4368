// Entry point of the playground: connects the run player, the configuration form and the results.

import { renderParagraphs } from "#lesson/text.mjs";
import { placeholderRun, withSceneIndexes } from "#viewer/cluster_scene.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { formatCount } from "#viewer/format.mjs";
import { isMotionAllowed } from "#viewer/playback.mjs";
import { RaftView } from "#viewer/raft_view.mjs";
import { fromRaftLink, toRaftLink } from "#viewer/view.mjs";
import { toggleCompileNotice } from "./compile_notice.mjs";
import { setUpCopyButton } from "./copy_link.mjs";
import * as engines from "./engine.mjs";
import { availableActions, crashLeader } from "./fault_actions.mjs";
import { startLessons } from "./lesson.mjs";
import { isLessonHash } from "./lesson_url.mjs";
import { EXPLORE_RAFT_LINK, isOpenEnded, raftActions } from "./raft_actions.mjs";
import { withRecordedResponses } from "./recorded_responses.mjs";
import {
  buildRunRequest,
  createConfig,
  durationOf,
  faultKindName,
  faultsOf,
  forkConfig,
  formatShortSeconds,
  isEdited,
  seatToFeature,
  sitesOf,
  toEngineConfig,
  withExecutedFaults,
  withLaterEnd,
  withoutFault,
  withSite,
} from "./run_config.mjs";
import { commonEventPrefix, decodeRuns, RunPlayer } from "./run_player.mjs";
import { decodeShareLink, encodeShareLink } from "./share_link.mjs";

/** @import { ElementLookup } from "#viewer/types/dom.d.ts" */
/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { CatalogueResponse, RunResponse } from "#json" */
/** @import { ConfigEdit, DisplayOptions, PlaygroundElements, RaftAction } from "./types/page.d.ts" */
/** @import { RecordedRun, RunConfig, ShareLink, StoredRun } from "./types/page.d.ts" */

const byId = /** @type {ElementLookup<PlaygroundElements>} */ ((id) => document.getElementById(id));

const isNative = document.documentElement.dataset.engine === "native";
const engine = isNative
  ? engines.createNativeEngine(toggleCompileNotice)
  : withRecordedResponses(engines.createWasmEngine());
/** @type {CatalogueResponse} */
let catalogue;
/** @type {RunConfig} */
let config;
/**
 * Every run so far, with its configuration, the engine's response, and the URLs of its report and scenario file.
 * @type {StoredRun[]}
 */
const runs = [];
/**
 * The run shown in the run player.
 * @type {StoredRun | null}
 */
let currentRun = null;
/** @type {RunPlayer} */
let runPlayer;
/** @type {RaftView} */
let raftView;

/** @returns {null} */
const ignoreError = () => null;

/**
 * Returns the contents of a JSON file of the static site, or null if the build did not write it.
 * @param {string} name
 */
const fetchSiteFile = (name) =>
  fetch(name)
    .then((response) => response.json())
    .catch(ignoreError);

const enteredSeed = () => byId("seed").value.trim() || "0";

/** @param {string | null} message */
function showError(message) {
  byId("refused").hidden = !message;
  byId("refused").textContent = message ?? "";
  // Also show the error beside the run player, because the form is below the fold.
  byId("told").textContent = message ?? "";
  raftView.setStatus(message ?? "");
  return false;
}

/**
 * Applies an edit of the form and has the engine validate it. The edit can change any part of the run, so the
 * configuration is no longer a fork.
 * @param {ConfigEdit} edit
 */
function applyEdit(edit) {
  showError(null);
  config = { ...edit(config), fork: null };
  refreshPlan();
  renderForm();
}

function renderForm() {
  const { plan } = config;
  const description = isEdited(config) ? "" : plan.description;
  byId("title").textContent =
    `${scenarioTitle(config)}. ${durationOf(config) / 1000} simulated seconds, ${plan.operations} operations.`;
  byId("description-text").replaceChildren(...renderParagraphs(description.trim().split(/\n\s*\n/)));
  byId("description").hidden = !description.trim();
  renderSites();
  for (const box of byId("systems").querySelectorAll("input")) {
    box.checked = config.systems.includes(box.value);
  }
  renderFaults();
  updateUrl();
}

function renderSites() {
  // Do not replace a field while the user is typing in it.
  if (document.activeElement?.closest("#sites")) return;
  const counts = /** @type {const} */ (["nodes", "clients"]);
  const fields = sitesOf(config).flatMap((site, index) =>
    counts.map((field) => {
      const input = buildElement("input", {
        type: "number",
        min: "0",
        max: "20",
        value: String(site[field]),
        id: `${field}-${index}`,
      });
      input.onchange = () =>
        applyEdit((current) => withSite(current, index, { [field]: Math.max(0, Math.round(Number(input.value))) }));
      return buildElement("label", {}, `${site.name} ${field} `, input);
    }),
  );
  byId("sites").replaceChildren(...fields);
}

function renderSystems() {
  byId("systems").replaceChildren(
    ...catalogue.systems.map((system) => {
      const box = buildElement("input", { type: "checkbox", value: system });
      box.onchange = () =>
        applyEdit((current) => ({
          ...current,
          systems: catalogue.systems.filter((name) => (name === system ? box.checked : current.systems.includes(name))),
        }));
      return buildElement("label", {}, box, ` ${system}`);
    }),
  );
}

function renderFaults() {
  byId("faults").replaceChildren(
    ...faultsOf(config).map((fault, index) => {
      // Show the kind and start time until the engine has returned a description.
      const description = fault.description ?? `${faultKindName(fault)}, from ${formatShortSeconds(fault.at_ms)}`;
      const onclick = () => applyEdit((current) => withoutFault(current, index));
      const remove = buildElement(
        "button",
        { type: "button", "aria-label": `Remove: ${description}`, onclick },
        "Remove",
      );
      return buildElement("li", {}, description, " ", remove);
    }),
  );
}

/** @param {string} name */
function selectScenario(name) {
  const plan = catalogue.scenarios.find(({ scenario }) => scenario === name);
  config = createConfig(plan, enteredSeed());
  if (config.systems.length === 0) config.systems = ["raft", "dual-primary"];
  showError(null);
  // A scenario's nemesis generates its faults from the seed.
  refreshPlan();
  renderForm();
}

/**
 * Requests the plan of the current configuration, which lists the generated faults and their descriptions. Returns
 * whether the configuration is valid and was not replaced while the request was in flight.
 */
async function refreshPlan() {
  const requested = config;
  // Ignore an engine failure here: the next run fails too and reports it.
  const plan = await engine.request({ request: "plan", config: toEngineConfig(requested) }).catch(ignoreError);
  if (config !== requested || !plan) return false;
  if (plan.kind === "refused") {
    showError(plan.message);
    return false;
  }

  const { faults } = plan;
  const title = isEdited(config) ? plan.title : null;
  config = config.faults ? { ...config, faults, title } : { ...config, title, plan: { ...config.plan, faults } };
  renderForm();
  return true;
}

/** @param {File} file */
async function openScenarioFile(file) {
  const toml = await file.text();
  const seed = enteredSeed();
  const plan = await engine.request({ request: "plan", config: { toml, seed } });
  if (plan.kind === "refused") return showError(plan.message);
  const previousSystems = config.systems;
  config = createConfig(plan, seed, toml);
  if (config.systems.length === 0) config.systems = previousSystems;
  showError(null);
  renderForm();
}

/**
 * @param {string} text
 * @param {string} type
 */
const createBlobUrl = (text, type) => URL.createObjectURL(new Blob([text], { type }));

const isBusy = () => "busy" in document.documentElement.dataset;

/** Cancels any run in progress, such as the initial one. */
async function cancelRun() {
  if (!isBusy()) return;
  while (isBusy()) {
    engine.stop();
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  showError(null);
}

async function submitRun() {
  await cancelRun();
  if (config.seed !== enteredSeed()) config = { ...config, seed: enteredSeed(), fork: null };
  if (!(await executeRun(config))) return;
  byId("result").focus({ preventScroll: true });
  byId("result").scrollIntoView({ block: "start" });
}

/**
 * Executes a run and shows the result. `display` holds options for the run player. Returns whether the run completed.
 * The initial run (`isInitial`) leaves the Run button enabled.
 * @param {RunConfig} runConfig
 * @param {DisplayOptions} [display]
 * @param {boolean} [isInitial]
 */
async function executeRun(runConfig, display = {}, isInitial = false) {
  showError(null);
  setBusy(true, isInitial);
  const startTime = performance.now();
  try {
    const response = await engine.request(buildRunRequest(runConfig));
    if (response.kind === "refused") return showError(response.message);
    await addRun(runConfig, response, performance.now() - startTime, display);
    return true;
  } catch (error) {
    return showError(error.name === "AbortError" ? "Stopped." : `The engine failed: ${error.message}`);
  } finally {
    setBusy(false);
  }
}

/**
 * Stores and shows a completed run. `duration` is in ms, or null for the run recorded at build time.
 * @param {RunConfig} requested
 * @param {RunResponse} response
 * @param {number | null} duration
 * @param {DisplayOptions} display
 */
async function addRun(requested, response, duration, display) {
  const runConfig = withExecutedFaults(requested, response.faults);
  if (config === requested) {
    config = runConfig;
    renderForm();
  }
  const url = createBlobUrl(response.html, "text/html");
  const file = createBlobUrl(response.toml, "application/toml");
  const link = await encodeShareLink(toEngineConfig(runConfig), runConfig.systems);
  runs.push({ config: runConfig, answer: response, url, file, duration, link });
  await showRun(runs.length - 1, display);
}

/**
 * @param {boolean} busy
 * @param {boolean} [isInitial]
 */
function setBusy(busy, isInitial = false) {
  byId("run").disabled = busy && !isInitial;
  const isRunUnavailable = busy || !currentRun;
  byId("crash-leader").disabled = isRunUnavailable;
  byId("open-raft").disabled = isRunUnavailable;
  byId("copy-link").disabled = isRunUnavailable;
  raftView.setBusy(busy);
  byId("stop").hidden = !busy;
  byId("state").textContent = busy ? "running" : "";
  document.documentElement.toggleAttribute("data-busy", busy);
  byId("told").textContent = busy ? "running" : byId("told").textContent.replace(/^running$/, "");
}

const VERDICT_SYMBOLS = { pass: "\u2713", violation: "\u2717", inconclusive: "?" };

/** @param {RunResponse["outcomes"][number]} outcome */
function renderVerdict({ system, verdict, violations, inconclusive, acked, unknown, digest }) {
  const reason = violations[0]?.certificate.explanation ?? (inconclusive[0] || "every check passed.");
  return buildElement(
    "li",
    { class: verdict, "data-system": system, "data-digest": digest },
    buildElement("b", {}, `${VERDICT_SYMBOLS[verdict]} ${system}`),
    ` ${verdict}: ${reason.replace(/\.?$/, ".")} ${formatCount(acked, "operation")} acknowledged, ${unknown} unknown. `,
    buildElement("code", { title: "digest" }, digest),
  );
}

/** @type {(index: number, isShown: boolean) => HTMLElement} */
function renderRunTab(index, isShown) {
  const { plan, seed, fork } = runs[index].config;
  const name = `${index + 1}. ${plan.scenario}, seed ${seed}${fork ? `, forked at ${formatShortSeconds(fork.at_ms)}` : ""}`;
  const onclick = () => {
    loadConfig(runs[index].config);
    showRun(index);
  };
  return buildElement("button", { type: "button", "aria-pressed": String(isShown), onclick }, name);
}

/**
 * Shows a stored run in the results section and in the run player.
 * @param {number} index
 * @param {DisplayOptions} [display]
 */
function showRun(index, display = { t: runPlayer.view.t }) {
  const { answer: response, url, file, duration } = runs[index];
  byId("result").hidden = false;
  byId("runs").replaceChildren(...runs.map((_, other) => renderRunTab(other, other === index)));
  byId("verdicts").replaceChildren(...response.outcomes.map(renderVerdict));
  byId("partings").textContent = "";
  Object.assign(byId("save"), { href: file, download: response.file });
  byId("whole").href = url;
  byId("command").textContent = response.command;
  setViewerUrl(url);
  byId("parity").textContent =
    `${duration === null ? "Recorded at build time on" : `${(duration / 1000).toFixed(1)} s on`} ${response.target}. ${parity}`;
  return showInRunPlayer(runs[index], display);
}

/**
 * Sets the URL of the embedded viewer. The report can be large, so it loads only when it scrolls into view.
 * @param {string} url
 */
function setViewerUrl(url) {
  byId("page").dataset.url = url;
  if (byId("page").getAttribute("src")) byId("page").src = url;
}

/**
 * Decodes a run and shows it in the run player. Shows nothing if the user selects another run in the meantime.
 * @param {StoredRun} run
 * @param {DisplayOptions} display
 */
async function showInRunPlayer(run, display) {
  currentRun = run;
  // The run recorded at build time is already showing.
  if (display.isAlreadyShown) return showInRaftView(run, display);
  const decoded = await decodeRuns(run.answer);
  const original = await decodeOriginal(run.config);
  if (currentRun !== run) return;
  const { config: runConfig } = run;
  runPlayer.show(runTitle(runConfig), decoded, { autoplay: false, seat: seatToFeature(runConfig), ...display });
  byId("partings").textContent = describeCommonPrefixes(original, decoded);
  showInRaftView(run, display);
}

/**
 * Returns the stored runs from which a configuration was forked, or none if it is not a fork.
 * @param {RunConfig} runConfig
 */
async function decodeOriginal({ fork }) {
  if (!fork) return [];
  const wanted = JSON.stringify(fork.original);
  const original = runs.findLast((run) => JSON.stringify(buildRunRequest(run.config)) === wanted);
  return decodeRuns(original.answer);
}

/**
 * Gives the run player's runs to the Raft view, which opens if `display.raft` is a position in it.
 * @param {StoredRun} run
 * @param {DisplayOptions} options
 */
function showInRaftView(run, { raft = null, status = "" }) {
  raftView.load(runTitle(run.config), runPlayer.runs, isOpenEnded(run.config) ? durationOf(run.config) : null);
  raftView.open(raft);
  raftView.setStatus(status);
  byId("open-raft").hidden = !raftView.runs.length;
  updateUrl();
}

function createRaftView() {
  /** @param {RaftAction} action */
  const fork = (action) =>
    forkCurrentRun(action.edit, action.ms, {
      t: action.ms,
      raft: raftView.position,
      status: `Forked: ${action.outcome}. The browser's Back undoes it.`,
    });
  return new RaftView(byId("raft"), {
    closeLabel: "Playground",
    onMove: updateUrl,
    onExtend: extendCurrentRun,
    buttons: [setUpCopyButton(buildElement("button"), () => encodeView(currentRun.config))],
    onClose: ({ t }) => {
      runPlayer.view.go(t);
      byId("open-raft").focus();
      updateUrl();
    },
    getActions: (target, run, step) =>
      raftActions(currentRun.config, run, step, target, catalogue.kinds).map((action) => ({
        label: action.label,
        act: () => fork(action),
      })),
  });
}

/** Repeats the current run with a later end, and stays at the current step. Returns whether the run completed. */
async function extendCurrentRun() {
  const longer = withLaterEnd(currentRun.config);
  const isExtended = await executeRun(longer, {
    t: raftView.position.t,
    raft: raftView.position,
  });
  if (isExtended) loadConfig(currentRun.config);
  return isExtended;
}

function openRaftView() {
  runPlayer.playback.stop();
  raftView.open({ t: runPlayer.view.t });
}

/**
 * Returns the scenario's title or, once it has been edited, the one that the engine has generated.
 * @param {RunConfig} runConfig
 */
const scenarioTitle = (runConfig) =>
  isEdited(runConfig) ? (runConfig.title ?? `${runConfig.plan.scenario}, edited`) : runConfig.plan.title;

/** @param {RunConfig} runConfig */
const runTitle = (runConfig) =>
  runConfig.fork ? `Your run, changed at ${formatShortSeconds(runConfig.fork.at_ms)}` : scenarioTitle(runConfig);

/**
 * Describes, for each system, how long two runs are identical.
 * @param {Run[]} before
 * @param {Run[]} after
 */
const describeCommonPrefixes = (before, after) =>
  after
    .map((run) => {
      const original = before.find(({ system }) => system === run.system);
      if (!original) return "";
      const shared = commonEventPrefix(original, run);
      // A run that has failed can end before the change.
      const until = Number.isFinite(shared.until) ? formatShortSeconds(shared.until) : "they end";
      return `${run.system}: both runs have the same ${shared.events} events until ${until}. `;
    })
    .join("");

/**
 * Loads a configuration into the form.
 * @param {RunConfig} next
 */
function loadConfig(next) {
  config = next;
  byId("seed").value = next.seed;
  byId("scenario").value = next.toml ? "" : next.plan.scenario;
  renderForm();
}

/**
 * Forks the current run at time `ms` by applying an edit, and by default resumes playback from there.
 * @param {ConfigEdit} edit
 * @param {number} ms
 * @param {DisplayOptions} [display]
 */
async function forkCurrentRun(edit, ms, display = { t: ms, autoplay: true }) {
  if (!currentRun || isBusy()) return;
  runPlayer.playback.stop();

  let fork;
  try {
    fork = edit(forkConfig(currentRun.config, ms));
  } catch (error) {
    return showError(error.message);
  }

  // Add a history entry, so that Back returns to the original run. Its position may not be in the URL yet.
  await updateUrl();
  isNewEntry = true;
  loadConfig(fork);
  if (!(await refreshPlan())) return;
  await executeRun(config, display);
}

/** Whether the next URL update adds a history entry, and a counter that identifies the latest update. */
let isNewEntry = false;
let urlVersion = 0;

/**
 * Returns the URL fragment for a configuration at the current time or step.
 * @param {RunConfig} runConfig
 */
async function encodeView(runConfig) {
  const raftPosition = raftView.isOpen ? `&${toRaftLink(raftView.position)}` : "";
  return (
    (await encodeShareLink(
      toEngineConfig(runConfig),
      runConfig.systems,
      raftPosition || runPlayer.isAsking ? null : runPlayer.view.t,
    )) + raftPosition
  );
}

/** Writes the configuration and the current time to the URL. */
async function updateUrl() {
  if (isLessonHash(location.hash) || !currentRun) return;
  urlVersion += 1;
  const version = urlVersion;
  const hash = await encodeView(config);
  if (version !== urlVersion) return;
  if (hash !== location.hash) history[isNewEntry ? "pushState" : "replaceState"](null, "", hash);
  isNewEntry = false;
}

/**
 * Builds the configuration for a parsed link. Missing fields take their values from the catalogue.
 * @param {ShareLink} link
 * @returns {Promise<RunConfig>}
 */
async function configFromLink({ scenario, toml, seed = "7", systems, sites, faults, purchases, writes, duration_ms }) {
  const known = catalogue.scenarios.find((plan) => plan.scenario === scenario);
  if (scenario !== undefined && !known) throw new Error(`There is no scenario \`${scenario}\`.`);
  const response = toml ? await engine.request({ request: "plan", config: { toml, seed } }) : null;
  if (response?.kind === "refused") throw new Error(response.message);
  const plan = response ?? known ?? catalogue.scenarios[0];
  const config = createConfig(plan, seed, toml);
  if (systems?.length) config.systems = systems;
  if (config.systems.length === 0) config.systems = ["raft", "dual-primary"];
  return {
    ...config,
    sites: sites ?? null,
    faults: faults ?? null,
    purchases: purchases ?? null,
    writes: writes ?? null,
    duration_ms: duration_ms ?? null,
  };
}

/**
 * Shows the run that the URL specifies, executing it unless it is already stored.
 * @param {RecordedRun | null} [recorded]
 */
async function openLink(recorded = null) {
  if (isLessonHash(location.hash)) return;
  const hash = location.hash === "#raft" ? EXPLORE_RAFT_LINK : location.hash;
  await cancelRun();

  /** @type {ShareLink} */
  let params = {};
  let linkConfig = null;
  let linkError = null;
  try {
    params = await decodeShareLink(hash);
    linkConfig = await configFromLink(params);
  } catch (error) {
    params = {};
    linkConfig = await configFromLink({});
    linkError = error.message;
  }
  loadConfig(linkConfig);

  const raft = fromRaftLink(hash);
  const isAtStart = params.t === undefined && !raft;
  const display = { t: params.t ?? null, autoplay: isAtStart && isMotionAllowed(), isAsking: isAtStart, raft };

  const link = await encodeShareLink(toEngineConfig(linkConfig), linkConfig.systems);
  const index = runs.findIndex((run) => run.link === link);
  if (index >= 0) {
    loadConfig(runs[index].config);
    return showRun(index, display);
  }
  if (recorded?.link === link) {
    await addRun(linkConfig, recorded.answer, null, { isAlreadyShown: true });
    return setBusy(false);
  }

  const placeholders = linkConfig.systems.map((system) =>
    placeholderRun(system, sitesOf(linkConfig), durationOf(linkConfig), "Running the simulation."),
  );
  runPlayer.show(runTitle(linkConfig), placeholders.map(withSceneIndexes));
  setBusy(true, true);
  document.documentElement.dataset.ready = "true";
  // Ignore edits made in the meantime, which are not part of the link.
  const runConfig = (await refreshPlan()) ? config : linkConfig;
  await executeRun(runConfig, display, true);
  if (linkError) showError(`${linkError} Showing \`${linkConfig.plan.scenario}\` instead.`);
}

/**
 * Shows the run that was recorded at build time, so that the page has content before the engine loads. Returns that
 * run, or null if it is not shown.
 */
async function showRecordedRun() {
  if (isNative || location.hash) return null;
  /** @type {RecordedRun | null} */
  const found = await fetchSiteFile("recorded/opening.json");
  if (!found || location.hash) return null;
  runPlayer.show(found.title, await decodeRuns(found.answer), { autoplay: isMotionAllowed(), isAsking: true });
  return found;
}

let parity = "";

/** Returns a sentence that states whether WebAssembly runs are known to match native runs. */
async function describeParity() {
  if (isNative) return "";
  /** @type {{ tested: number, different: string[] } | null} */
  const report = await fetchSiteFile("recorded/parity.json");
  if (!report) {
    return "This build was not tested against the native engine. Compare the digests to check that a run is the same.";
  }
  const { tested, different } = report;
  return different.length === 0
    ? `For this build, all ${tested} tested WebAssembly runs have the same digests as the native runs.`
    : `For this build, ${different.length} of ${tested} runs in WebAssembly differ from the native runs of the same seed: ${different.join(", ")}.`;
}

function installListeners() {
  byId("skip").onclick = (event) => {
    // Following the link would replace the run in the URL.
    event.preventDefault();
    byId("below").scrollIntoView();
    byId("scenario").focus();
  };
  byId("scenario").onchange = () => selectScenario(byId("scenario").value);
  byId("crash-leader").onclick = () => {
    const ms = Math.ceil(runPlayer.view.t);
    forkCurrentRun(crashLeader(ms, catalogue.kinds), ms);
  };
  byId("open-raft").onclick = openRaftView;
  setUpCopyButton(byId("copy-link"), () => encodeView(currentRun.config));
  // Until the catalogue has arrived, `start` opens the link.
  addEventListener("popstate", () => catalogue && openLink());
  new IntersectionObserver((entries) => {
    const { url } = byId("page").dataset;
    if (entries.at(-1).isIntersecting && url && byId("page").getAttribute("src") !== url) byId("page").src = url;
  }).observe(byId("page"));

  byId("seed").onchange = () => applyEdit((current) => ({ ...current, seed: enteredSeed() }));
  byId("open").onchange = async () => {
    if (byId("open").files[0]) await openScenarioFile(byId("open").files[0]);
    byId("open").value = "";
  };
  byId("reset").onclick = () => applyEdit((current) => ({ ...current, faults: null }));
  byId("clear").onclick = () => applyEdit((current) => ({ ...current, faults: [] }));

  byId("setting").onsubmit = (event) => {
    event.preventDefault();
    submitRun();
  };
  byId("stop").onclick = () => engine.stop();
}

async function start() {
  const engineLocation = isNative ? "on the machine that serves this page" : "in this tab, as WebAssembly";
  const showsLessons = isLessonHash(location.hash);
  addEventListener("hashchange", () => isLessonHash(location.hash) !== showsLessons && location.reload());
  if (showsLessons) return startLessons(engine, engineLocation);

  runPlayer = new RunPlayer({
    // Offer no actions while the engine is loading or busy.
    getActions: (run, target, ms) =>
      currentRun && !isBusy() ? availableActions(currentRun.config, run, target, ms, catalogue.kinds) : [],
    onEdit: forkCurrentRun,
    onSeek: updateUrl,
  });
  raftView = createRaftView();
  installListeners();

  const recorded = showRecordedRun();
  try {
    catalogue = engines.throwIfRefused(await engine.request({ request: "catalogue" }));
  } catch (error) {
    byId("engine").textContent = `Cannot start the engine: ${error.message}`;
    return;
  }

  parity = await describeParity();
  byId("engine").textContent = `schism ${catalogue.version} runs ${engineLocation}. No data is sent elsewhere.`;
  byId("scenario").replaceChildren(...catalogue.scenarios.map(({ scenario }) => buildElement("option", {}, scenario)));
  renderSystems();

  await openLink(await recorded);
  document.documentElement.dataset.ready = "true";
}

start();
