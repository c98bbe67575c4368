// The current question on a phone. A choice is marked only once the server reports it.

/** @import { BallotView } from "#json" */

const buttons = [...document.getElementById("choices").querySelectorAll("button")];

/** @param {number} choice */
const letterOf = (choice) => buttons[choice].querySelector("b").textContent;

/**
 * @param {BallotView} ballot
 * @param {(vote: { slide: number, choice: number }) => void} onVote
 */
export function renderBallot(ballot, onVote) {
  const prompt = document.getElementById("prompt");
  // A screen reader would repeat the question.
  if (prompt.textContent !== ballot.prompt) prompt.textContent = ballot.prompt;
  document.getElementById("vote-status").textContent = describeVote(ballot);

  for (const [choice, button] of buttons.entries()) {
    button.hidden = choice >= ballot.choices.length;
    button.disabled = !ballot.is_open;
    button.querySelector("span").textContent = ballot.choices[choice];
    button.setAttribute("aria-pressed", String(choice === ballot.choice));
    button.classList.toggle("right", choice === ballot.answer);
    button.classList.toggle("wrong", ballot.answer !== null && choice !== ballot.answer);
    button.onclick = () => {
      document.getElementById("vote-status").textContent = `Sending ${letterOf(choice)} …`;
      onVote({ slide: ballot.slide, choice });
    };
  }
}

/** @param {BallotView} ballot */
function describeVote({ is_open: isOpen, choice, answer }) {
  if (isOpen) return choice === null ? "Choose one." : `${letterOf(choice)} is saved. You can still change it.`;

  const vote = choice === null ? "You did not vote." : `You chose ${letterOf(choice)}.`;
  if (answer === null) return `Voting is closed. ${vote}`;
  return `${choice === answer ? "You were right." : vote} The answer is ${letterOf(answer)}.`;
}
