// A lesson as a story: one step at a time, beside its picture. The playground and the file of `--html` both show it.
import { formatScore, renderGradedAnswer, renderSubmissionLink } from "#lesson/answers.mjs";
import { DetailsDialog } from "#lesson/details.mjs";
import { createField } from "#lesson/fields.mjs";
import { renderNarration, renderTakeaway } from "#lesson/narration.mjs";
import { closeRaftView, renderRaftButton } from "#lesson/raft_button.mjs";
import { RunStatus } from "#lesson/run_status.mjs";
import { SliderPanel } from "#lesson/sliders.mjs";
import { Stage } from "#lesson/stage.mjs";
import { introductionChapter, predictionChapter, resultsChapter } from "#lesson/steps.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { isMotionAllowed } from "#viewer/playback.mjs";
import { PlayerBar } from "#viewer/player_bar.mjs";

/** @import { LessonResponse } from "#json" */
/** @import { LessonProgress } from "#lesson/progress.mjs" */
/** @import { Outcome, ParameterValues, Results, Step, StoryHost } from "#lesson/types.d.ts" */
/** @import { Slide } from "#slides/types.d.ts" */

/** A lesson on the screen. Insert `element`, and then call `start`. */
export class Story {
  #lesson;
  #introduction;
  #progress;
  #host;

  /** @type {Outcome | null} The run that answers the questions. */
  #original = null;
  /** @type {Outcome | null} The run that the last slide shows. */
  #latest = null;
  /** @type {ParameterValues} How the parameters of the latest run differ from those of the original one. */
  #changes = {};

  #text = buildElement("section", { class: "step-text", "aria-label": "Step", "aria-live": "polite", tabindex: 0 });
  #stage = new Stage((isPlaying) => this.#bar.showPlaying(isPlaying));
  #sliderArea = buildElement("div", { class: "slider-area" });
  #status = new RunStatus(() => this.#host.site?.stop());
  #counter = buildElement("span", { class: "counter" });
  #details = new DetailsDialog();
  /** @type {PlayerBar} */
  #bar = new PlayerBar(buildElement("div", {}, this.#counter, this.#renderDetailsLink("Details")), {
    back: () => this.#show(this.#position - 1),
    next: () => this.#next(),
    toggle: () => this.#stage.toggle(),
    keys: { " ": () => this.#bar.next.click() },
  });
  #fields;
  /** @type {SliderPanel | null} */
  #sliders = null;

  /**
   * @param {LessonResponse} lesson
   * @param {Slide[]} introduction The lesson's decoded slides.
   * @param {LessonProgress} progress
   * @param {StoryHost} host
   */
  constructor(lesson, introduction, progress, host) {
    this.#lesson = lesson;
    this.#introduction = introduction;
    this.#progress = progress;
    this.#host = host;
    this.#fields = this.#createFields();

    const tools = buildElement("div", { class: "tools" }, host.tools);
    const head = buildElement("div", { class: "story-head" }, buildElement("h1", {}, lesson.title), tools);
    this.element = buildElement(
      "div",
      { class: "story" },
      head,
      this.#text,
      this.#stage.element,
      this.#sliderArea,
      buildElement("div", { class: "story-foot" }, this.#status.element, this.#bar.element),
      this.#details.element,
    );
  }

  /** Shows the step at which the reader has left, or the sliders if the page's address has values for them. */
  async start() {
    const { step, hasRun } = this.#progress.state;
    const changes = this.#host.site?.loadChanges() ?? {};
    const opensAtSliders = Object.keys(changes).length > 0 && !this.#lesson.student;
    if (!hasRun && !opensAtSliders) {
      this.#show(Math.min(step, this.#steps.length - 1), { plays: true });
      return;
    }

    this.#show(0);
    // The runs are deterministic, so the same answers give the same results and the same submission.
    await this.#run(() => (opensAtSliders ? this.#steps.findIndex(hasSliders) : step));
  }

  /** Stops everything that would outlast the element. */
  close() {
    this.#status.cancel();
    this.#stage.show(undefined);
    closeRaftView();
  }

  get #chapters() {
    const introduction = introductionChapter(this.#lesson, this.#introduction);
    if (!this.#original) return [introduction, predictionChapter(this.#lesson, this.#introduction)];

    const state = { answers: this.#progress.state.answers, original: this.#original, latest: this.#latest };
    return [introduction, resultsChapter(this.#lesson, state)];
  }

  get #steps() {
    return this.#chapters.flatMap(({ steps }) => steps);
  }

  get #position() {
    return this.#progress.state.step;
  }

  #next() {
    const step = this.#steps[this.#position];
    const field = step.kind === "question" ? this.#fields[step.index] : null;
    const problem = field?.findProblem();

    if (problem) {
      this.#status.showProblem(problem);
      field.focus();
    } else if (this.#position < this.#steps.length - 1) {
      this.#show(this.#position + 1, { plays: true });
    } else if (!this.#original) {
      this.#run();
    }
  }

  /**
   * Runs the lesson, and replaces the questions with the results.
   * @param {() => number} [findPosition] Returns the step to show then. The default is the first of the results.
   */
  async #run(findPosition = () => this.#chapters[0].steps.length) {
    if (this.#status.isRunning) return;

    const { answers } = this.#progress.state;
    const outcome = await this.#status.track(async (onProgress) =>
      decodeOutcome(await this.#host.loadResults(answers, onProgress)),
    );
    if (!outcome) return;

    // An answer that was edited during the run is not in the submission.
    this.#progress.update({ answers, hasRun: true });
    this.#original = outcome;
    this.#latest = outcome;
    const { site } = this.#host;
    if (outcome.results.sliders.length) {
      this.#sliders = new SliderPanel(outcome.results, site && (() => this.#rerun()));
      this.#sliderArea.replaceChildren(this.#sliders.element);
    }
    this.#show(Math.min(findPosition(), this.#steps.length - 1), { plays: true });

    const changes = site?.loadChanges() ?? {};
    if (this.#sliders && Object.keys(changes).length > 0) {
      this.#sliders.show(changes);
      await this.#rerun();
    }
  }

  /** Runs the lesson with the sliders' values, and plays the last slide again. */
  async #rerun() {
    const { site } = this.#host;
    const { changes } = this.#sliders;

    let outcome = this.#original;
    this.#status.cancel();
    if (Object.keys(changes).length > 0) {
      outcome = await this.#status.track(async (onProgress) => decodeOutcome(await site.rerun(changes, onProgress)));
    }

    if (outcome) {
      this.#latest = outcome;
      this.#changes = changes;
      site.storeChanges(changes);
      if (hasSliders(this.#steps[this.#position])) this.#replay();
    } else if (!this.#status.isRunning) {
      // No newer run has taken over, so the sliders return to the run that is shown.
      this.#sliders.show(this.#changes);
    }
  }

  #replay() {
    this.#show(this.#position);
    if (isMotionAllowed()) this.#stage.toggle();
  }

  #restart() {
    this.#status.cancel();
    this.#progress.reset();
    this.#host.site?.storeChanges({});
    this.#original = null;
    this.#latest = null;
    this.#changes = {};
    this.#fields = this.#createFields();
    this.#show(0, { plays: true });
  }

  /**
   * Shows the step at `position`. With `plays`, a step that introduces its slide plays it.
   * @param {number} position
   */
  #show(position, { plays = false } = {}) {
    // A reader who leaves the last question may still want to change an answer.
    if (!this.#progress.state.hasRun) this.#status.cancel();
    this.#status.showProblem(null);
    this.#progress.update({ step: position });

    const steps = this.#steps;
    const step = steps[position];
    this.element.dataset.step = step.kind;
    this.element.dataset.position = String(position);
    this.element.dataset.digest = this.#latest?.results.digest ?? "";
    this.#sliderArea.hidden = !hasSliders(step);

    const hadFocus = this.#text.contains(document.activeElement);
    this.#text.replaceChildren(...this.#renderStep(step).filter(Boolean));
    this.#text.scrollTop = 0;
    scrollTo(0, 0);
    // The keyboard continues with the inputs of a question.
    if (hadFocus || step.kind === "question") this.#text.focus({ preventScroll: true });

    this.#updateBar(position, steps);
    this.#stage.show(step.slide);
    const introducesSlide = step.kind === "slide" || step.kind === "comparison";
    if (plays && introducesSlide && isMotionAllowed()) this.#stage.toggle();
  }

  /**
   * @param {number} position
   * @param {Step[]} steps
   */
  #updateBar(position, steps) {
    const isLast = position === steps.length - 1;
    const { back, next, play } = this.#bar;
    back.disabled = position === 0;
    next.disabled = isLast && this.#original !== null;
    next.textContent = isLast && !this.#original ? "Run" : "Next";
    play.hidden = !steps[position].slide;

    const [first, second] = this.#chapters;
    const chapter = position < first.steps.length ? first : second;
    const index = chapter === first ? position : position - first.steps.length;
    this.#counter.textContent = `${chapter.name} ${index + 1}\u00a0of\u00a0${chapter.steps.length}`;
  }

  /**
   * @param {Step} step
   * @returns {(HTMLElement | null)[]}
   */
  #renderStep(step) {
    const { answers } = this.#progress.state;
    switch (step.kind) {
      case "slide":
      case "comparison":
        // Before the answers, a run ends with its slide.
        return [...renderNarration(step.slide), this.#isResult(step.slide) ? renderRaftButton(step.slide) : null];
      case "background":
        return [buildElement("p", {}, step.text)];
      case "question":
        return [this.#renderQuestion(step.index)];
      case "submission":
        return [
          buildElement("h2", {}, `Results: ${formatScore(this.#original.results.solutions, answers)}`),
          buildElement("p", {}, "Your teacher does not have your answers yet. Save this file and hand it in."),
          renderSubmissionLink(this.#original.results.file),
        ];
      case "answer": {
        const { index } = step;
        const solution = this.#original.results.solutions[index];
        return renderGradedAnswer(this.#lesson.questions[index], solution, answers[index], index);
      }
      case "takeaway":
        return [...renderTakeaway(this.#latest.results, this.#host.site), this.#renderEnding()];
    }
  }

  /** @param {Slide} slide */
  #isResult(slide) {
    return !this.#introduction.includes(slide);
  }

  #createFields() {
    const { answers } = this.#progress.state;
    return this.#lesson.questions.map((question, index) => createField(question, index, answers[index] ?? null));
  }

  /** @param {number} index */
  #renderQuestion(index) {
    const skip = this.#lesson.student ? null : renderLinkButton("Skip the questions", () => this.#run());
    const form = buildElement(
      "form",
      { novalidate: true },
      this.#fields[index].element,
      // Without a submit button, Enter does nothing in a choice.
      buildElement("button", { type: "submit", hidden: true }),
      buildElement("p", { class: "options" }, this.#renderDetailsLink("Background and evidence"), skip),
    );

    form.oninput = () => this.#progress.update({ answers: this.#fields.map((field) => field.read()) });
    form.onsubmit = (event) => {
      event.preventDefault();
      this.#next();
    };
    return form;
  }

  /** Like the `lesson` command, the page does not replace a submission once it has shown the results. */
  #renderEnding() {
    const { file, solutions } = this.#original.results;
    if (file) return renderSubmissionLink(file);

    const score = formatScore(solutions, this.#progress.state.answers);
    const restart = renderLinkButton("Start again", () => this.#restart());
    return buildElement(
      "p",
      { class: "options" },
      score && buildElement("span", {}, `Your answers: ${score}`),
      restart,
    );
  }

  /** @param {string} label */
  #renderDetailsLink(label) {
    return renderLinkButton(label, () => {
      if (!this.#original) {
        this.#details.openBackground(this.#lesson, this.#introduction);
        return;
      }
      const outcome = hasSliders(this.#steps[this.#position]) ? this.#latest : this.#original;
      this.#details.openClaims(outcome.results);
    });
  }
}

/** @param {Step} step */
const hasSliders = ({ kind }) => kind === "comparison" || kind === "takeaway";

/**
 * @param {Results} results
 * @returns {Promise<Outcome>}
 */
const decodeOutcome = async (results) => ({ results, slides: await decodeSlides(results.presentation) });

/**
 * @param {string} label
 * @param {() => void} onclick
 */
const renderLinkButton = (label, onclick) => buildElement("button", { type: "button", class: "link", onclick }, label);
