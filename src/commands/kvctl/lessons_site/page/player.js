// @ts-check
// The position in a run, and the changes between the lesson, the student's run and a comparison.

import { exported, post } from "./backend.js";
import { element, field, reporting } from "./elements.js";
import { Run } from "./run.js";

/** @import { Comparison, RunData } from "./run.js" */

// While playing, a step stays long enough to read it.
const STEP_MILLIS = 600;
const CHARACTER_MILLIS = 25;

// The moves up to the step at which a rule helps are known, so they pass quickly.
const REPLAY_MILLIS = 2000;

export class Player {
  /**
   * @param {RunData} data
   * @param {(player: Player) => void} draw
   */
  constructor(data, draw) {
    this.draw = draw;
    this.lesson = new Run(data);
    const { challengeAt } = this.lesson;
    /** The lesson without the solution of its challenge. An export has no moves to solve it. */
    this.opening = data.comparison && !exported ? this.lesson.branch(challengeAt) : this.lesson;
    this.run = this.opening;
    this.at = Math.max(challengeAt, 0);
    /** Last step that the run shares with the lesson, if the student has taken over. */
    this.leftAt = Infinity;
    this.hints = 0;
    /** @type {{ruleOff: Run, helpsAt: number} | null} */
    this.comparing = null;
    /** @type {number | undefined} */
    this.timer = undefined;
    this.isMoving = false;
    /** True from the end of a lesson with an exercise until the student closes that. */
    this.isInExercise = false;
  }

  get step() {
    return this.run.steps[this.at];
  }

  get canMove() {
    return !exported && !this.comparing;
  }

  /** The hidden parts of the page. An exercise keeps those of the lesson's end at every step. */
  get hidden() {
    const { hidden } = this.ownRun.steps[this.at] ?? this.step;
    const atEnd = this.lesson.steps[this.lesson.last].hidden;
    return this.isInExercise ? hidden.filter((part) => atEnd.includes(part)) : hidden;
  }

  /** The parts of the page that appeared together with the current note. */
  get revealedByNote() {
    const { steps } = this.run;
    const noteAt = steps.findIndex(({ note }) => note === this.step.note);
    return (steps[noteAt - 1]?.hidden ?? []).filter((part) => this.shows(part));
  }

  /** The student's run, also while the page replays it with the rule on. */
  get ownRun() {
    return this.comparing?.ruleOff ?? this.run;
  }

  /** @returns {string} a script that repeats the student's run */
  script() {
    // The conclusion of a challenge gives its solution away.
    const { conclusion } = (this.lesson.challengeAt < 0 ? this.lesson : this.ownRun).data;
    return this.ownRun.script(conclusion);
  }

  /** @param {string} part of the page */
  shows(part) {
    return !this.hidden.includes(part);
  }

  endExercise() {
    this.isInExercise = false;
    this.draw(this);
  }

  /**
   * Pauses, and shows a step.
   * @param {number} at
   */
  seek(at) {
    clearTimeout(this.timer);
    this.timer = undefined;
    this.show(at);
  }

  /** @param {number} at */
  show(at) {
    this.at = Math.max(0, Math.min(at, this.run.last));
    const isAtEnd = this.run === this.lesson && this.at === this.run.last;
    // An export offers no moves, so its exercise need not stay.
    const stays = this.isInExercise && !exported;
    this.isInExercise = Boolean(this.lesson.data.exercise) && (isAtEnd || stays);
    this.draw(this);
  }

  /** At the end of a run, playing lets the cluster continue by itself. */
  playOrPause() {
    if (this.timer !== undefined) return this.seek(this.at);
    const isAtEnd = this.at === this.run.last;
    if (isAtEnd && !this.canMove) this.at = 0;
    this.playUntil(isAtEnd && this.canMove ? Infinity : this.run.last, 0, () => {
      const { note, sentences } = this.step.frame;
      const { length } = [...note, ...sentences.map(({ text }) => text)].join();
      return (STEP_MILLIS + CHARACTER_MILLIS * length) / Number(field("speed").value);
    });
  }

  /**
   * @param {number} end
   * @param {number} delay before the next step
   * @param {() => number} laterDelay
   */
  playUntil(end, delay, laterDelay) {
    const timer = setTimeout(async () => {
      const before = this.at;
      if (this.at < this.run.last) this.at += 1;
      else await reporting("banner", () => this.extend("next"));
      if (this.timer !== timer) return;
      const isBroken = this.step.frame.violations.length > 0;
      if (this.at === before || this.at >= end || isBroken) this.seek(this.at);
      else this.playUntil(end, laterDelay(), laterDelay);
    }, delay);
    this.timer = timer;
    this.draw(this);
  }

  /**
   * Makes a move of the student, which replaces the steps after this one.
   * @param {string} line
   */
  async move(line) {
    if (this.timer !== undefined) this.seek(this.at);
    await this.extend(line);
  }

  /** @param {string} line */
  async extend(line) {
    // A second move would name a message by a position that the first one changes.
    if (!this.canMove || this.isMoving) return;
    this.isMoving = true;
    const { run, at } = this;
    const { frames, comparison } = await this.send(at, line).finally(() => (this.isMoving = false));
    if (frames.length === 0 || this.run !== run) return;
    this.run = run.branch(at, frames, comparison);
    this.leftAt = Math.min(this.leftAt, at);
    this.show(this.run.last);
    // On a phone, the buttons of the moves are far below the verdict.
    const showVerdict = () => element("verdict").scrollIntoView({ block: "nearest" });
    if (this.run.isSolvedAt(this.at) && !run.isSolvedAt(at)) requestAnimationFrame(showVerdict);
  }

  /**
   * @param {number} at
   * @param {string} line
   * @returns {Promise<Pick<RunData, "frames" | "comparison">>}
   */
  async send(at, line) {
    const steps = this.run.data.frames.slice(0, at + 1).map(({ command }) => command);
    return (await post("move", JSON.stringify({ steps, line }))).json();
  }

  /** Makes the server replay the run now, so that the first move does not wait for that. */
  async prepare() {
    if (this.canMove) await this.send(this.run.last, "status");
  }

  /** @param {Run} run the lesson or its opening */
  returnTo(run) {
    const at = run.challengeAt < 0 ? this.leftAt : run.challengeAt;
    [this.run, this.leftAt] = [run, Infinity];
    this.seek(at);
  }

  showHint() {
    this.hints += 1;
    this.draw(this);
  }

  /** @param {Comparison} comparison */
  compare({ frames, helps_at: helpsAt }) {
    this.comparing = { ruleOff: this.run, helpsAt };
    this.run = new Run({ ...this.lesson.data, frames, comparison: null });
    this.seek(Math.min(this.run.challengeAt, helpsAt));
    const delay = Math.min(STEP_MILLIS, REPLAY_MILLIS / (helpsAt - this.at));
    if (this.at < helpsAt) this.playUntil(helpsAt, delay, () => delay);
  }

  endComparison() {
    [this.run, this.comparing] = [this.ownRun, null];
    this.seek(this.at);
  }
}
