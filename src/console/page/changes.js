// Changes: a form, then a plan with the equivalent command, then the confirmation.

import { attempt, clusterName, commandText, run } from "./api.js";
import { actions, button, checkbox, element, field, note, notice, replace, values, withCode } from "./dom.js";
import { resultTable } from "./table.js";

function openDialog(title, ...content) {
  const head = [element("h2", {}, title), note(`Cluster ${clusterName()}`)];
  const dialog = element("dialog", { ariaLabel: title }, ...head, ...content);
  dialog.addEventListener("close", () => dialog.remove());
  document.querySelector("main").append(dialog);
  dialog.showModal();
  return dialog;
}

/** A form that runs `submit` once at a time, and shows its error. */
export function submitted(className, submit, ...content) {
  const form = element("form", { className }, ...content);
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (!form.ariaBusy) {
      form.ariaBusy = "true";
      await attempt(form, () => submit(values(form)));
      form.ariaBusy = null;
    }
  });
  return form;
}

function output({ lines, tables }, cells) {
  const line = (text) => (text.startsWith("warning") ? notice(text) : element("p", {}, ...withCode(text)));
  const withHeading = (table) => [...table.heading.map(line), resultTable(table, { cells })];
  return [...tables.flatMap(withHeading), ...lines.map(line)];
}

/** A field that enables `confirm`, so that no second click or key press can confirm a dangerous change. */
function safeguard(confirm, name) {
  confirm.disabled = true;
  const oninput = ({ target }) => {
    confirm.disabled = name === undefined ? !target.checked : target.value !== name;
  };
  return name === undefined
    ? checkbox("I have checked this plan", { oninput })
    : field(`Type ${name} to confirm`, "", { oninput });
}

/**
 * Shows the plan of a command, and runs the command once it is confirmed. Of the options, `input` is a secret and
 * `records` are lines for standard input. The user has to type `name`, if there is one. `done` follows the change.
 * `subject` returns text that identifies what the change affects, and must return the same at the confirmation.
 * `cells` is the option of `resultTable`.
 */
export async function change(title, words, how = {}) {
  const { input = "", records = "", isDangerous = false, name, done, subject, cells } = how;
  const planned = await subject?.();
  const options = { input: input || records };
  const plan = await run(words, options);
  const same = [note("Equivalent command"), element("pre", {}, commandText(words, records))];
  const close = button(plan.isPlan ? "Cancel" : "Close", () => dialog.close());
  const isGuarded = plan.isPlan && (isDangerous || plan.isDangerous);
  const confirm = element("button", { className: isGuarded ? "primary danger" : "primary" }, title);
  const perform = async () => {
    if (planned !== (await subject?.())) {
      throw new Error("Nothing was changed, because this plan is out of date. Cancel it, and start again.");
    }
    if (!dialog.open) {
      return;
    }
    // The node completes a confirmed change, so there is nothing left to cancel.
    close.disabled = true;
    dialog.oncancel = () => !close.disabled;
    const outcome = await run(words, { ...options, isConfirmed: true, consequences: plan.consequences }).finally(() => {
      Object.assign(close, { disabled: false, textContent: "Close" });
    });
    const [className, verdict] = outcome.isIncomplete ? ["bad", "Incomplete"] : ["good", "✓ Done"];
    const status = element("p", { role: "status", className }, verdict);
    replace(form, status, ...output(outcome, cells), ...same, actions(close));
    dialog.className = "";
    done?.();
    close.focus();
    dispatchEvent(new Event("changed"));
  };
  const form = submitted(
    "plan",
    perform,
    ...output(plan, cells),
    ...same,
    isGuarded && safeguard(confirm, name),
    actions(close, plan.isPlan && confirm),
  );
  const dialog = openDialog(title, form);
  dialog.className = isGuarded ? "danger" : "";
  (form.querySelector("input") ?? (plan.isPlan ? confirm : close)).focus();
}

/** A button for a change without further fields. */
export function changeButton(title, words, options = {}) {
  const begin = async () => {
    if (begun.ariaBusy) {
      return;
    }
    begun.ariaBusy = "true";
    const failure = element("div");
    await attempt(failure, () => change(title, words, options));
    begun.ariaBusy = null;
    if (failure.hasChildNodes()) {
      const dialog = openDialog(title, failure, actions(button("Close", () => dialog.close())));
    }
  };
  const begun = button(title, begin, options.isDangerous ? "danger" : "");
  return begun;
}

/**
 * A button that opens a form for a change. `build` turns the values of the fields into the words of a command, or into
 * an object with `words` and options of `change`.
 */
export function changeForm(title, fields, build, className = "") {
  const open = () => {
    const plan = (entered) => {
      const built = build(entered);
      const { words, ...options } = Array.isArray(built) ? { words: built } : built;
      const done = () => {
        form.reset();
        fields.forEach((field) => field.onchange?.());
        dialog.close();
        options.done?.();
      };
      return change(title, words, { ...options, done });
    };
    const buttons = actions(
      button("Cancel", () => dialog.close()),
      element("button", { className: "primary" }, "Show the plan"),
    );
    const form = submitted("fields", plan, ...fields, buttons);
    const dialog = openDialog(title, form);
  };
  return button(title, open, className);
}

/** The words that are separated by spaces or commas. */
export function wordsOf(text) {
  return text.split(/[\s,]+/).filter((word) => word !== "");
}

/** Options such as `--name=value` for the values that are not empty. */
export function given(values) {
  return Object.entries(values).flatMap(([name, value]) => (value ? [`--${name}=${value}`] : []));
}
