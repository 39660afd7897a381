//! Continues a search until it has a match, and says how far it has looked.

use std::error::Error;

use serde_json::Value;

use crate::operator::{Target, encoded};
use crate::output::{items, printable, quoted, table_of, text};

/// The most further pages that are read. Each takes the node at most a second.
const PAGES_MAX: usize = 30;

/// The most streams with which a search goes on.
const STREAMS_MAX: usize = 20;

/// The `next` of a short page, with which a node answers at once if a saga has the wanted key. The page from there has
/// the same matches, and those for which the short page had no time.
const AFTER_KEY: &str = "start";

/// Reads the first page with a match, or the last one. `path` has a query.
///
/// While sagas are left to search, a few streams do not end the search: their saga may be older.
pub(crate) async fn first_matches(
    target: &Target,
    path: &str,
    from: Option<&str>,
) -> Result<Value, Box<dyn Error>> {
    let mut node = target.connect().await?;
    let page_at = |from: &str| format!("{path}&from={}", encoded(from));
    let mut page = node.get(&from.map_or(path.to_owned(), page_at)).await?;
    if page["next"] == AFTER_KEY {
        page = node.get(&page_at(AFTER_KEY)).await?;
    }
    for _ in 0..PAGES_MAX {
        let former = page["examined"].as_u64().unwrap_or(0);
        let mut events = items(&page["events"]).to_vec();
        let streams = items(&page["streams"]).to_vec();
        let is_empty = ["items", "sagas", "sends"].iter().all(|it| items(&page[it]).is_empty())
            && streams.len() + events.len() <= if has_older_sagas(&page) { STREAMS_MAX } else { 0 };
        let is_empty = is_empty && page["position"].is_null() && page["correlated"].is_null();
        let Some(next) = page["next"].as_str().filter(|_| is_empty).map(page_at) else { break };
        page = node.get(&next).await?;
        if let Some(mut older) = page["events"].as_array().cloned() {
            older.retain(|it| streams.iter().chain(&events).all(|to| to["stream"] != it["stream"]));
            events.extend(older);
            page["streams"] = streams.into();
            page["events"] = events.into();
        }
        page["examined"] = page["examined"].as_u64().map(|it| it + former).into();
    }
    Ok(page)
}

/// True if the pages after `page` of `history find` may have sagas.
fn has_older_sagas(page: &Value) -> bool {
    // `next` is `SAGAS_EVENTS[/SEND]`, with the offsets before which the two scans go on.
    let next = text(&page["next"]);
    next.split_once('_').is_some_and(|(sagas, _)| sagas.parse().is_ok_and(|offset: u64| offset > 1))
}

/// A table with a last column for what a search has matched, if there is any.
pub(crate) fn table_of_hits(hits: &[Value], columns: &[&str]) -> String {
    let matched = hits.iter().any(|it| it["matched"].is_string()).then_some("matched");
    table_of(hits, &[columns, matched.as_slice()].concat())
}

/// The lines below a `page` that is not the last.
pub(crate) fn progress(page: &Value) -> Option<String> {
    let next = quoted(&printable(page["next"].as_str()?));
    let time = page["backTo"].as_str().map(|it| format!(", back to {it}")).unwrap_or_default();
    let looked = page["examined"].as_u64().filter(|_| page["complete"] == false);
    let looked =
        looked.map(|count| format!("\nLooked at {count} sagas{time}. Skipped sagas do not count."));
    let more = if page["complete"] == false { "The search goes on" } else { "There are more" };
    Some(format!("{}\n{more}: --from {next}", looked.unwrap_or_default()))
}
