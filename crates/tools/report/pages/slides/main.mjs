// Entry point of a presentation that is opened as a file.
import { setUpPage } from "#slides/controls.mjs";
import { SlidePlayer } from "#slides/player.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { inflate } from "#viewer/decode.mjs";

const presentation = JSON.parse(await inflate(document.getElementById("data").textContent));
setUpPage(new SlidePlayer(await decodeSlides(presentation)));
document.documentElement.dataset.ready = "true";
