//! Lists the streams that changed last.

use std::collections::BTreeSet;

use catga_journal::Filter;
use catga_operator_api::history::RecentStreams;
use catga_runtime::{Inventory, Node, Trails};
use catga_vocabulary::{Fault, Offset};

use crate::ScanBudget;

const STREAMS_MAX: usize = 100;
const CATEGORIES_MAX: usize = 200;

/// The number of events in one read.
pub(super) const PAGE: usize = 512;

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
