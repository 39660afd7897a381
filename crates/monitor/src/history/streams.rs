//! Lists the streams that changed last.

use std::collections::BTreeSet;

use catga_journal::Filter;
use catga_runtime::{Inventory, Node, Trails};
use catga_vocabulary::{Fault, Offset, RecordedEvent};
use serde::Serialize;

use crate::ScanBudget;

const STREAMS_MAX: usize = 100;
const CATEGORIES_MAX: usize = 200;

/// The number of events in one read.
pub(super) const PAGE: usize = 512;

/// The streams that changed last.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaRecentStreams))]
#[non_exhaustive]
pub struct RecentStreams {
    /// At most 100 streams, the newest first.
    pub items: Vec<StreamHead>,
    /// False if the time ran out. There are then at least these streams.
    pub complete: bool,
    /// The categories that the program declares, and those that the search has passed.
    pub categories: BTreeSet<String>,
}

/// A stream, with its last event.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaStreamHead))]
pub struct StreamHead {
    pub stream: String,
    pub version: u64,
    /// The name of the event.
    pub event: String,
    pub at: String,
    pub position: String,
    /// The field and the value that a search has matched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matched: Option<String>,
}

impl From<&RecordedEvent> for StreamHead {
    fn from(RecordedEvent { name, meta, .. }: &RecordedEvent) -> Self {
        Self {
            stream: meta.stream.to_string(),
            version: meta.version,
            event: name.to_string(),
            at: meta.at.to_string(),
            position: meta.position.to_string(),
            matched: None,
        }
    }
}

/// Reads the history back until it has 100 streams of `category`. Without one, it leaves out Catga's own streams.
///
/// # Errors
/// When the journal cannot be read.
pub async fn recent_streams(
    node: &Node,
    category: Option<&str>,
    budget: &ScanBudget,
) -> Result<RecentStreams, Fault> {
    let declared = Inventory::of(node).events.values().filter_map(|event| event.category);
    let mut categories = BTreeSet::new();
    categories.extend(declared.map(str::to_owned));
    let mut items = Vec::new();
    let mut seen = BTreeSet::new();
    let mut before = node.position().offset.next();
    while before > Offset(1) && items.len() < STREAMS_MAX && !budget.is_spent() {
        let page = Trails(node).journal().page_before(before, &Filter::All, PAGE).await?;
        for event in &page.events {
            let stream = &event.meta.stream;
            let own = event.meta.stream.category();
            let is_of_program = !own.starts_with("catga.");
            if is_of_program && categories.len() < CATEGORIES_MAX && !categories.contains(own) {
                categories.insert(own.to_owned());
            }
            let is_wanted = category.map_or(is_of_program, |category| category == own);
            if is_wanted && items.len() < STREAMS_MAX && seen.insert(stream.clone()) {
                items.push(event.into());
            }
        }
        before = page.upto;
    }
    let complete = before <= Offset(1) || items.len() == STREAMS_MAX;
    Ok(RecentStreams { items, complete, categories })
}
