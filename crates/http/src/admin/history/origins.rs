//! Finds the version that last set each field of a state.

use catga_monitor::ScanBudget;
use catga_operator_api::history::Origins;
use catga_runtime::{At, Node, StateError, Trails};
use catga_vocabulary::{Aggregate, Fault, FaultCode, Offset, StreamName};
use serde::Serialize;
use serde_json::Value;

use super::aggregates::state_json;
use super::difference::changes;

/// The numbers of events that are searched. The short search comes first, since the long one may run out of time.
const WINDOWS: [u64; 2] = [32, 1000];

/// The origins of the state that `stream` had at `version`.
pub(super) async fn origins_of<A: Aggregate + Serialize>(
    node: Node,
    stream: StreamName,
    version: u64,
    budget: ScanBudget,
) -> Result<Origins, StateError> {
    let mut found = Origins { unsearched: version, ..Origins::default() };
    for window in WINDOWS {
        if found.unsearched > 0 && !budget.is_spent() {
            let versions = (version.saturating_sub(window), version);
            found = search::<A>(&node, &stream, versions, &budget).await?.unwrap_or(found);
        }
    }
    Ok(found)
}

/// Searches the versions in `(after, last]`; none if the time runs out.
async fn search<A: Aggregate + Serialize>(
    node: &Node,
    stream: &StreamName,
    (after, last): (u64, u64),
    budget: &ScanBudget,
) -> Result<Option<Origins>, StateError> {
    let history = node.state_named::<A>(stream.clone()).all_tenants();
    let base = match history.at(At::Version(after)).await {
        // The first event that is kept replaces the state.
        Err(StateError::NoVersion { .. } | StateError::Forgotten { .. }) => None,
        base => Some(base?),
    };
    let mut origins =
        Origins { unsearched: base.as_ref().map_or(0, |_| after), ..Origins::default() };
    let mut offset = base.as_ref().map_or(Offset::ZERO, |base| Offset(base.position.offset.0 - 1));
    let mut state = base.map(|base| base.state);
    let mut before = state.as_ref().map(state_json).transpose()?;
    loop {
        let page = Trails(node).journal().stream_page(stream, offset, 256).await?;
        for event in page.events.iter().filter(|event| event.meta.version > after) {
            if budget.is_spent() {
                return Ok(None);
            }
            let folded = event.fold_into(state);
            let folded: A =
                folded.map_err(|error| Fault::new(FaultCode::Unreadable, error.to_string()))?;
            let json = state_json(&folded)?;
            note_changes(&mut origins, before.as_ref(), &json, event.meta.version);
            if event.meta.version >= last {
                return Ok(Some(origins));
            }
            state = Some(folded);
            before = Some(json);
        }
        if page.upto <= offset {
            return Ok(None);
        }
        offset = page.upto;
    }
}

fn note_changes(origins: &mut Origins, before: Option<&Value>, after: &Value, version: u64) {
    for change in changes(before, after) {
        let path = change.path.as_str();
        let below = format!("{}/", change.path);
        let keys = origins.fields.range(below.clone()..).map(|(key, _)| key.clone());
        for key in keys.take_while(|key| key.starts_with(&below)).collect::<Vec<_>>() {
            origins.fields.remove(&key);
        }
        origins.fields.remove(path);
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        let set = match after.pointer(parent) {
            _ if change.after.is_some() => path,
            // A list or a map that has lost its last item is a field itself.
            Some(Value::Array(items)) if items.is_empty() => parent,
            Some(Value::Object(fields)) if fields.is_empty() => parent,
            _ => continue,
        };
        origins.fields.insert(set.to_owned(), version);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn replaced_and_emptied_parents_take_over_the_origin() {
        let states = [
            json!({"id": 7, "items": [], "to": {"city": "Oslo"}}),
            json!({"id": 7, "items": ["tea"], "to": {"city": "Rome"}}),
            json!({"id": 7, "items": [], "to": null}),
        ];
        let mut origins = Origins::default();
        for (index, state) in states.iter().enumerate() {
            note_changes(
                &mut origins,
                index.checked_sub(1).map(|earlier| &states[earlier]),
                state,
                index as u64 + 1,
            );
        }
        assert_eq!(json!(origins.fields), json!({"": 1, "/items": 3, "/to": 3}));
    }
}
