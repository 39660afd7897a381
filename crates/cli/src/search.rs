//! Continues a search until it has a match, and says how far it has looked.

use std::error::Error;
use std::fmt::Display;

use catga_operator_api::history::FoundIds;
use catga_operator_api::sagas::FoundSagas;

use crate::node::Reply;
use crate::operator::{Target, encoded};
use crate::output::{Row, hide_if_empty, printable, quoted, table_of};

/// The most further pages that are read. Each takes the node at most a second.
const PAGES_MAX: usize = 30;

/// The most streams with which a search goes on.
const STREAMS_MAX: usize = 20;

/// Reads the first page of `sagas list` with a saga, or the last page. `path` has a query.
pub(crate) async fn first_sagas(
    target: &Target,
    path: &str,
    from: Option<&str>,
) -> Result<Reply<FoundSagas>, Box<dyn Error>> {
    let mut node = target.connect().await?;
    let mut page = node.get::<FoundSagas>(&page_at(path, from)).await?;
    for _ in 0..PAGES_MAX {
        if page.next.is_none() || !page.items.is_empty() {
            break;
        }
        let examined = page.examined;
        page = node.get(&page_at(path, page.next.as_deref())).await?;
        page.set("examined", (examined + page.examined).into())?;
    }
    Ok(page)
}

/// Reads the first page of `history find` with a match, or the last page. It keeps the streams of the earlier pages.
pub(crate) async fn first_matches(
    target: &Target,
    path: &str,
    from: Option<&str>,
) -> Result<Reply<FoundIds>, Box<dyn Error>> {
    let mut node = target.connect().await?;
    let mut page = node.get::<FoundIds>(&page_at(path, from)).await?;
    if page.next.as_deref() == Some(FoundIds::AFTER_KEY) {
        page = node.get(&page_at(path, page.next.as_deref())).await?;
    }
    for _ in 0..PAGES_MAX {
        if ends_search(&page) {
            break;
        }
        let mut older = node.get::<FoundIds>(&page_at(path, page.next.as_deref())).await?;
        let mut events = page.sent("events").to_vec();
        for (head, json) in older.events.iter().zip(older.sent("events")) {
            if page.streams.iter().chain(&page.events).all(|known| known.stream != head.stream) {
                events.push(json.clone());
            }
        }
        older.set("streams", page.sent("streams").into())?;
        older.set("events", events.into())?;
        older.set("examined", (page.examined + older.examined).into())?;
        page = older;
    }
    Ok(page)
}

fn page_at(path: &str, from: Option<&str>) -> String {
    from.map_or(path.to_owned(), |from| format!("{path}&from={}", encoded(from)))
}

/// While sagas are left to search, a few streams do not end the search: their saga may be older.
fn ends_search(page: &FoundIds) -> bool {
    let Some(next) = &page.next else { return true };
    // `next` is `SAGAS_EVENTS[/JOB]`, with the offsets before which the two scans go on.
    let sagas_before = next.split_once('_').and_then(|(offset, _)| offset.parse::<u64>().ok());
    let streams_max = if sagas_before > Some(1) { STREAMS_MAX } else { 0 };
    page.streams.len() + page.events.len() > streams_max
        || !page.sagas.is_empty()
        || !page.sends.is_empty()
        || page.position.is_some()
        || page.correlated.is_some()
}

/// A table that has the column `matched` only if a search has matched something.
pub(crate) fn table_of_hits(mut rows: Vec<Row>) -> String {
    hide_if_empty(&mut rows, &["matched"]);
    table_of(&rows)
}

/// The lines below a page that is not the last.
pub(crate) fn progress(
    next: &str,
    is_complete: bool,
    examined: u64,
    back_to: Option<impl Display>,
) -> String {
    let next = quoted(&printable(next));
    if is_complete {
        return format!("\nThere are more: --from {next}");
    }
    let time = back_to.map(|time| format!(", back to {time}")).unwrap_or_default();
    format!(
        "\nLooked at {examined} sagas{time}. Skipped sagas do not count.\nThe search goes on: --from {next}"
    )
}
