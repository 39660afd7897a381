//! The replies of `/cluster/history/export`, which reads events as JSON lines.

use serde::{Deserialize, Serialize};

/// A page of an export.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaExportedPage))]
#[serde(rename_all = "camelCase")]
pub struct ExportedPage {
    /// The lines of the page, each with its line feed.
    pub lines: String,
    /// The names of the events in this page's range that are not portable.
    pub left_out: Vec<String>,
    /// The same events, counted.
    pub left_behind: Vec<LeftBehind>,
    /// The cursor at which the next page begins; `None` after the last page.
    pub next: Option<String>,
    /// The cursor at which the export ends.
    pub before: String,
}

impl ExportedPage {
    /// Adds to `names` the names of the events that this page has left out because they are not portable. No name is
    /// added twice.
    pub fn add_left_out(&self, names: &mut Vec<String>) {
        for name in &self.left_out {
            if !names.contains(name) {
                names.push(name.clone());
            }
        }
    }
}

/// One kind of thing that the new shards will lack, from `ShardExport::left_behind`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLeftBehind))]
#[serde(rename_all = "camelCase")]
pub struct LeftBehind {
    /// Its name, such as `open-sagas`. `docs/recipes/grow-to-shards.md` lists all kinds.
    pub kind: String,
    /// How many there are.
    pub count: u64,
    /// True if counting has stopped at a limit, so that there may be more. Exported events are counted without one.
    pub is_partial: bool,
    /// The names of at most ten.
    pub examples: Vec<String>,
    /// True if the shards would lack events or unfinished work, such as the second half of a transfer.
    pub blocks_move: bool,
    /// What the loss means, and what to do.
    pub advice: String,
}
