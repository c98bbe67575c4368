// Draws and describes the projector's screen while a class votes. Does not touch the DOM.
import { describeStep, drawFrame, drawParagraph, HEIGHT, WIDTH } from "#slides/frame.mjs";
import { choiceLetter } from "#slides/presentation.mjs";
import { FONT_FAMILY, shape } from "#viewer/svg_tree.mjs";
import { LIGHT_THEME as THEME } from "#viewer/theme.mjs";

/** @import { Invitation } from "#json" */
/** @import { VotingPlayer } from "#class/voting_player.mjs" */

const QR_CODE = { x: 20, y: 40, width: 560, height: 560 };
const BESIDE_QR_CODE = { x: 600, width: 650, height: 90 };
const LAST_ROW = { x: 28, y: 644, width: 1224, height: 76 };
const KEYS_HINT = "Keys: \u2192 next, \u2190 back, Q QR code, G game, V save the votes, N notes, F full screen.";

/** @param {Invitation} invitation */
const addressOf = ({ url }) => url.replace("http://", "");

/**
 * @param {VotingPlayer} player
 * @param {Invitation} invitation
 */
export function drawScreen(player, invitation) {
  const screen = player.showsInvitation ? drawInvitation(player, invitation) : drawSlide(player, invitation);
  if (player.problem) {
    screen.attributes["aria-label"] = player.problem;
    screen.children.push(
      shape("rect", { ...LAST_ROW, x: 0, width: WIDTH, fill: THEME.bad }),
      drawParagraph(player.problem, LAST_ROW, { size: 28, fill: THEME.paper }),
    );
  }
  return screen;
}

/**
 * Returns the text with which the screen is announced to a screen reader.
 * @param {VotingPlayer} player
 * @param {Invitation} invitation
 */
export function describeScreen({ showsInvitation, storedStep, step, tally }, invitation) {
  if (showsInvitation) return `Join with your phone at ${addressOf(invitation)}`;
  if (storedStep.stage !== "distribution") return describeStep(step);

  const counts = tally.counts.map((count, index) => `${count} for ${choiceLetter(index)}`);
  return `Voting is closed: ${counts.join(", ")}.`;
}

/**
 * @param {VotingPlayer} player
 * @param {Invitation} invitation
 */
function drawSlide({ step, playhead, tally, isVotingOpen, view }, invitation) {
  if (!tally) return drawFrame(step, { playhead, hint: KEYS_HINT });

  const total = tally.counts.reduce((sum, count) => sum + count, 0);
  // The votes of a student who has been removed still count.
  const turnout = `${total} of ${Math.max(total, view.students)} voted.`;
  if (isVotingOpen)
    return drawFrame(step, { hint: `${turnout} Join at ${addressOf(invitation)} (Q shows the QR code).` });

  return drawFrame(step, { playhead, votes: total > 0 ? tally.counts : null, hint: `${turnout} Voting is closed.` });
}

/**
 * @param {VotingPlayer} player
 * @param {Invitation} invitation
 */
function drawInvitation(player, invitation) {
  const { students, last_class_step: lastStep } = player.view;
  const continuation =
    lastStep &&
    `This class continues at slide ${lastStep.slide}. For a new class, restart with another file, as in --votes week-2.votes`;

  const label = `${describeScreen(player, invitation)}. ${students} joined.`;
  return shape(
    "svg",
    { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": label, "font-family": FONT_FAMILY },
    shape("image", { ...QR_CODE, href: `data:image/svg+xml,${encodeURIComponent(invitation.qr_code)}` }),
    drawParagraph("Join with your phone", { ...BESIDE_QR_CODE, y: 110 }, { size: 56, isBold: true }),
    drawParagraph(addressOf(invitation), { ...BESIDE_QR_CODE, y: 200 }, { size: 44 }),
    drawParagraph(`${students} joined`, { ...BESIDE_QR_CODE, y: 340 }, { size: 64, isBold: true, fill: THEME.accent }),
    drawParagraph(continuation, { ...BESIDE_QR_CODE, y: 460 }, { size: 24 }),
    drawParagraph(KEYS_HINT, LAST_ROW, { size: 24, fill: THEME.faint }),
  );
}
