// The position in slides on which a class votes. A step appears only once the server has stored it, so that nobody can
// vote on an answer that is on the screen. Does not touch the DOM.
import { send } from "#class/connection.mjs";
import { SlidePlayer } from "#slides/player.mjs";

/** @import { Stage, VotingStep, VotingView } from "#json" */
/** @import { Slide } from "#slides/types.d.ts" */

/** Adds the invitation before the slides, and the distribution of the votes before each answer. */
export class VotingPlayer extends SlidePlayer {
  /** The last move. Each waits for the one before it. */
  #lastMove = Promise.resolve();
  showsInvitation = true;
  /** The reason why the server does not follow this page. */
  problem = "";

  /**
   * @param {Slide[]} slides
   * @param {VotingView} view
   */
  constructor(slides, view) {
    super(slides);
    this.view = view;
    /** @type {VotingStep | null} The step on the phones, or null before the first slide. */
    this.storedStep = view.last_class_step;

    const phase = this.#isAt("question") || this.#isAt("distribution") ? "question" : "result";
    const position = this.steps.findIndex(
      (step) => step.slide.number === this.storedStep?.slide && step.phase === phase,
    );
    this.position = Math.max(0, position);

    this.addEventListener("stop", () => this.#enqueue(() => this.#revealOnPhones()));
  }

  /** The votes on the current slide, if it has a question. */
  get tally() {
    return this.view.tallies[this.step.slide.number];
  }

  get isVotingOpen() {
    return this.#isAt("question") && !this.tally.is_revealed;
  }

  next() {
    this.#enqueue(() => this.#advance());
  }

  back() {
    this.#enqueue(() => this.#retreat());
  }

  /** @param {number} number */
  async goToSlide(number) {
    const position = this.steps.findIndex(({ slide }) => slide.number === number);
    if (position >= 0) await this.#enqueue(() => this.#moveTo(position));
  }

  /** Makes the phones follow this page. */
  resume() {
    return this.#enqueue(async () => {
      await this.#store(this.storedStep);
      this.stopAt(this.position);
    });
  }

  /** Shows or hides the invitation. Voting continues meanwhile. */
  toggleInvitation() {
    this.#enqueue(() => this.#toggleInvitation());
  }

  /** @param {VotingView} view */
  showView(view) {
    this.view = view;
    this.showProblem("");
  }

  /** @param {string} problem */
  showProblem(problem) {
    this.problem = problem;
    this.dispatchEvent(new Event("frame"));
  }

  async #advance() {
    if (this.showsInvitation) await this.#toggleInvitation();
    else if (this.playhead) this.stopAt(this.position);
    else if (this.isVotingOpen && this.view.students > 0) await this.#moveTo(this.position, "distribution");
    else await this.#playNextStep();
  }

  async #retreat() {
    if (this.showsInvitation && !this.storedStep) return;

    if (this.showsInvitation) await this.#toggleInvitation();
    else if (this.#isAt("distribution")) await this.#moveTo(this.position);
    else if (this.position === 0) await this.#toggleInvitation();
    else await this.#moveTo(this.#previousPosition());
  }

  /** Going back passes over an answer that the class has not seen, because showing it would close its question. */
  #previousPosition() {
    const { slide, phase } = this.steps[this.position - 1];
    const isNewAnswer = phase === "result" && slide.question && !this.view.tallies[slide.number].is_revealed;
    return this.position - (isNewAnswer && this.view.students > 0 ? 2 : 1);
  }

  async #toggleInvitation() {
    if (!this.storedStep) {
      await this.#moveTo(0);
      return;
    }

    this.showsInvitation = !this.showsInvitation;
    // End a rehearsal. Going back to its start in front of the class would reveal every answer.
    if (this.showsInvitation && this.view.students === 0) await this.#store(null);
    this.stopAt(this.position);
  }

  async #playNextStep() {
    const next = this.steps[this.position + 1];
    if (!next) return;

    const stage = next.phase === "result" ? "playing" : "question";
    if (await this.#store({ slide: next.slide.number, stage })) super.next();
  }

  async #revealOnPhones() {
    if (this.#isAt("playing") && !this.playhead) await this.#store({ ...this.storedStep, stage: "result" });
  }

  /**
   * @param {number} position
   * @param {Stage} stage
   */
  async #moveTo(position, stage = this.steps[position].phase) {
    const isStored = await this.#store({ slide: this.steps[position].slide.number, stage });
    if (!isStored) return;

    this.showsInvitation = false;
    this.stopAt(position);
  }

  /**
   * Sends a step to the server, and returns whether it was stored.
   * @param {VotingStep | null} step
   */
  async #store(step) {
    this.showProblem(await send("/class/show", { join_code: this.view.join_code, step }));
    if (this.problem) return false;

    this.storedStep = step;
    return true;
  }

  /** @param {Stage} stage */
  #isAt(stage) {
    return this.storedStep?.stage === stage;
  }

  /** @param {() => Promise<void>} move */
  #enqueue(move) {
    this.#lastMove = this.#lastMove.then(move);
    return this.#lastMove;
  }
}
