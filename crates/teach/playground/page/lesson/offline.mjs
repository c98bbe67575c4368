// Entry point of a lesson that is opened as a file. The file contains the responses that the engine would give.
import { LessonProgress } from "#lesson/progress.mjs";
import { Story } from "#lesson/story.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { inflate } from "#viewer/decode.mjs";

/** @import { RecordedLesson } from "#json" */

/** @type {RecordedLesson} */
const { lesson, results } = JSON.parse(await inflate(document.getElementById("data").textContent));
const introduction = await decodeSlides(lesson.presentation);

// Progress is not stored, because files with different parameters would share it.
const story = new Story(lesson, introduction, new LessonProgress(), { loadResults: async () => results, tools: [] });
document.querySelector("main").replaceChildren(story.element);
await story.start();
document.documentElement.dataset.ready = "true";
