// Entry point of the slides on which a class votes.
import { ViewSubscription } from "#class/connection.mjs";
import { VotingPlayer } from "#class/voting_player.mjs";
import { describeScreen, drawScreen } from "#class/voting_screen.mjs";
import { setUpControls } from "#slides/controls.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { inflate } from "#viewer/decode.mjs";
import { buildElement } from "#viewer/elements.mjs";

/** @import { VotingView } from "#json" */

/** @param {string} url */
const fetchJson = async (url) => (await fetch(url)).json();

const presentation = JSON.parse(await inflate(document.getElementById("data").textContent));
const slides = await decodeSlides(presentation);
const invitation = await fetchJson("/class/invitation");
const { view: firstView } = await fetchJson("/class/news");
const player = new VotingPlayer(slides, firstView);

function saveVotes() {
  buildElement("a", { href: "/class/votes.csv", download: true }).click();
}

/** Goes to the slide that the URL names, if any. The server keeps the position, so the URL must not. */
function followFragment() {
  const number = Number(new URLSearchParams(location.hash.slice(1)).get("slide"));
  history.replaceState(null, "", location.pathname);
  return player.goToSlide(number);
}

setUpControls(player, {
  draw: () => drawScreen(player, invitation),
  describe: () => describeScreen(player, invitation),
  extraCommands: [
    { label: "QR code", key: "q", run: () => player.toggleInvitation() },
    { label: "Game", key: "g", run: () => location.assign("/game") },
    { label: "Save the votes", key: "v", run: saveVotes },
  ],
});

new ViewSubscription("/class/news", {
  /** @param {VotingView} view */
  onView(view) {
    if (view.join_code === firstView.join_code) player.showView(view);
    else location.reload();
  },
  onOffline: () => player.showProblem("No connection to the server. Start it again, and the class continues here."),
});

addEventListener("hashchange", followFragment);
document.addEventListener("visibilitychange", () => {
  if (!document.hidden) player.resume();
});

await player.resume();
await followFragment();
document.documentElement.dataset.ready = "true";
