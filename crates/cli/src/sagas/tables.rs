//! Writes lists of sagas, their groups and the status of one as text.

use serde_json::Value;

use crate::output::{items, lines_of, table_of, text};
use crate::search::{progress, table_of_hits};

const ENDED: [&str; 7] = ["command", "key", "principal", "began", "ended", "outcome", "answerCode"];
const ANY: [&str; 9] =
    ["command", "key", "principal", "state", "began", "reason", "awaits", "outcome", "lastError"];

pub(super) fn list(page: &Value, sought: &str, are_ended: bool) -> String {
    let items = items(&page["items"]);
    let table = match items {
        [] if page["next"].is_string() => format!("no {sought} so far"),
        [] => format!("no {sought}"),
        _ if are_ended => table_of_hits(items, &ENDED),
        _ => sagas(items),
    };
    table + &progress(page).unwrap_or_default()
}

/// A table of `sagas` in any state.
pub(crate) fn sagas(sagas: &[Value]) -> String {
    let mut sagas = sagas.to_vec();
    for saga in sagas.iter_mut().filter(|it| it.is_object()) {
        saga["lastError"] = saga["failures"]["lastError"].clone();
        let awaits = Vec::from_iter(items(&saga["awaits"]).iter().map(text)).join(", ");
        saga["awaits"] = Some(awaits).filter(|it| !it.is_empty()).into();
    }
    table_of_hits(&sagas, &ANY)
}

pub(super) fn groups(found: &Value) -> String {
    let table = match found["groups"].as_array().filter(|groups| !groups.is_empty()) {
        Some(groups) => {
            table_of(groups, &["id", "seen", "command", "state", "count", "code", "since", "cause"])
        }
        None => "no blocked or failing sagas were found".to_owned(),
    };
    if found["complete"] == false {
        table
            + "\nThe search was cut short, so there are at least these. Narrow it with --command or --key."
    } else {
        table
    }
}

pub(super) fn status(saga: &Value) -> String {
    let fields = [
        "command",
        "key",
        "principal",
        "state",
        "reason",
        "code",
        "version",
        "run",
        "began",
        "ended",
        "input",
        "answer",
    ];
    let columns = [
        "step",
        "name",
        "kind",
        "state",
        "target",
        "input",
        "unsettled",
        "due",
        "compensation",
        "compensationState",
        "compensationInput",
        "attempts",
        "lastError",
    ];
    let mut steps = saga["steps"].as_array().cloned().unwrap_or_default();
    for (index, step) in steps.iter_mut().filter_map(Value::as_object_mut).enumerate() {
        step.insert("step".to_owned(), index.into());
        // These also count the attempts of a finished step.
        let failures = step.get("compensationFailures").or(step.get("failures")).cloned();
        if let Some(failures) = failures {
            step.insert("attempts".to_owned(), failures["count"].clone());
            if step.get("lastError").is_none_or(Value::is_null) {
                step.insert("lastError".to_owned(), failures["lastError"].clone());
            }
        }
    }
    let steps = if steps.is_empty() { "no steps".to_owned() } else { table_of(&steps, &columns) };
    let repairs = saga["repairs"].as_array().filter(|repairs| !repairs.is_empty());
    let repairs = repairs.map(|it| table_of(it, &["at", "action", "step", "operator"]));
    format!("{}\n{steps}\n\n{}", lines_of(saga, &fields), repairs.unwrap_or_default())
}
