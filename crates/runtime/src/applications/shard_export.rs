//! [`ShardExport`]: divides the export of one journal among future shards, and reports what it leaves behind.
//!
//! The division runs in the process that has the [`Shards`], which may be the command line. So the node that is read
//! needs no shards. Each line goes to exactly one place: to the shard of its stream, or to the *unplaced* lines. All
//! shards get their lines from the same pages, so their exports end at the same event.

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, StreamName};
use serde::Deserialize;

use crate::history::event_lines::left_behind::{Kind, LeftBehind, Tally};
use crate::{ExportedPage, HistoryCursor, Node, Shards};

/// An export as JSON lines that is divided among future shards, from [`Node::export_for_shards`].
///
/// ```
/// # async fn example(old: catga::Node, shards: catga::applications::Shards) -> Result<(), catga::Fault> {
/// let mut export = old.export_for_shards(&shards).decrypted();
/// let mut lines = String::new();
/// while let Some(page) = export.next().await? {
///     lines += page.of_shard(2);
/// }
/// for left in export.left_behind().await? {
///     println!("{}: {}, such as {:?}", left.kind, left.count, left.examples);
/// }
/// # Ok(()) }
/// ```
#[must_use = "nothing is exported before `next`"]
pub struct ShardExport {
    source: Box<dyn ExportSource>,
    shards: Shards,
    /// The range of the next page. After the last page, it has a `before` and no `after`.
    range: ExportRange,
    tally: Tally,
    /// For each category with unplaced events, its first stream. One example for each category says more than ten
    /// streams of the first category.
    unplaced_examples: Vec<StreamName>,
    /// The lists that have been counted as split.
    split_lists: Vec<String>,
}

/// A page of a [`ShardExport`]. Each of its lines ends with a line feed, and is in exactly one of its parts.
#[derive(Debug)]
pub struct ShardPage {
    shards: Vec<String>,
    unplaced: String,
}

/// Says which page an [`ExportSource`] reads, and how.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExportRange {
    /// Where the page begins; `None` for the first page.
    pub after: Option<HistoryCursor>,
    /// Where the export ends; `None` for the first page, which fixes that point.
    pub before: Option<HistoryCursor>,
    /// True if personal data is written as plain text.
    pub decrypts: bool,
}

/// A node, or a connection to one, whose events are exported.
pub trait ExportSource: Send {
    /// Reads one page with the events of all tenants.
    fn page(&mut self, range: ExportRange) -> BoxFuture<'_, Result<ExportedPage, Fault>>;

    /// Counts what the journal has besides the events before `end`.
    fn left_behind(&mut self, end: HistoryCursor) -> BoxFuture<'_, Result<Vec<LeftBehind>, Fault>>;
}

/// The fields of a line that its placement needs.
#[derive(Deserialize)]
struct LineHead {
    name: String,
    #[serde(default)]
    stream: String,
}

impl ShardExport {
    /// Creates an export of `source` for `shards`.
    #[doc(hidden)]
    pub fn from_source(source: Box<dyn ExportSource>, shards: &Shards) -> Self {
        Self {
            source,
            shards: shards.clone(),
            range: ExportRange::default(),
            tally: Tally::default(),
            unplaced_examples: Vec::new(),
            split_lists: Vec::new(),
        }
    }

    /// Writes personal data as plain text, which an import needs. Erasing a person later does not remove their data
    /// from such an export.
    pub fn decrypted(mut self) -> Self {
        self.range.decrypts = true;
        self
    }

    /// Returns the lines of up to 1,000 further events, or `None` at the end. Any part of a page may be empty.
    ///
    /// # Errors
    /// When the declaration of the shards is wrong, the history cannot be read, or an event cannot be written as JSON.
    ///
    /// # Cancel safety
    /// Dropping the future loses no line.
    pub async fn next(&mut self) -> Result<Option<ShardPage>, Fault> {
        if self.range.before.is_none() {
            let checked = self.shards.check();
            checked.map_err(|why| Fault::invalid(format!("the shards are invalid: {why}")))?;
        } else if self.range.after.is_none() {
            return Ok(None);
        }

        let page = self.source.page(self.range).await?;
        let after = page.next.as_deref().map(parse_cursor).transpose()?;
        let before = parse_cursor(&page.before)?;
        let divided = self.divide(&page.lines)?;

        self.tally.merge(page.left_behind);
        self.range.after = after;
        self.range.before = Some(before);
        Ok(Some(divided))
    }

    /// Lists what the shards will lack after each has imported its lines. The kinds that
    /// [block the move](LeftBehind::blocks_move) come first.
    ///
    /// This first reads and drops the pages that [`next`](Self::next) has not returned. So it is also a dry run of a
    /// move.
    ///
    /// A count [stops](LeftBehind::is_partial) at 100,000 records or events, and idempotency keys are counted in the
    /// newest 10,000 transactions.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn left_behind(mut self) -> Result<Vec<LeftBehind>, Fault> {
        while self.next().await?.is_some() {}
        let end = self.range.before.expect("the first page has fixed the end");
        let besides_events = self.source.left_behind(end).await?;
        self.tally.merge(besides_events);

        let all = self.tally.into_list().into_iter();
        let (mut blocking, notices): (Vec<_>, Vec<_>) = all.partition(|left| left.blocks_move);
        blocking.extend(notices);
        Ok(blocking)
    }

    fn divide(&mut self, lines: &str) -> Result<ShardPage, Fault> {
        let shards = vec![String::new(); self.shards.applications().len()];
        let mut page = ShardPage { shards, unplaced: String::new() };
        for line in lines.split_inclusive('\n') {
            let head: LineHead = serde_json::from_str(line).map_err(|error| {
                Fault::internal(format!("cannot decode a line of the export: {error}"))
            })?;
            if has_encrypted_data(line) {
                self.tally.add(&Kind::ENCRYPTED, 1, &head.name);
            }

            let stream = StreamName::from_stored(head.stream);
            match self.shards.owner_of_stream(&stream) {
                Some(number) => {
                    page.shards[number] += line;
                    self.count_split_lists(&stream);
                }
                None => {
                    page.unplaced += line;
                    self.count_unplaced(&stream);
                }
            }
        }
        Ok(page)
    }

    fn count_split_lists(&mut self, stream: &StreamName) {
        for list in self.shards.lists_split_by(stream) {
            if self.split_lists.iter().all(|known| known != list) {
                self.split_lists.push(list.to_owned());
                self.tally.add(&Kind::SPLIT_LISTS, 1, list);
            }
        }
    }

    fn count_unplaced(&mut self, stream: &StreamName) {
        let examples = &mut self.unplaced_examples;
        let known = examples.iter().position(|example| example.category() == stream.category());
        let index = known.unwrap_or(examples.len());
        if known.is_none() {
            examples.push(stream.clone());
        }
        self.tally.add_event(stream, &Kind::UNPLACED, examples[index].as_str());
    }
}

impl ShardPage {
    /// The lines of the shard `number`, counted from 0.
    ///
    /// # Panics
    /// If there is no such shard.
    pub fn of_shard(&self, number: usize) -> &str {
        &self.shards[number]
    }

    /// The lines whose streams no key places, such as those of a counter that each shard will have.
    pub fn unplaced(&self) -> &str {
        &self.unplaced
    }
}

impl ExportSource for Node {
    fn page(&mut self, range: ExportRange) -> BoxFuture<'_, Result<ExportedPage, Fault>> {
        let export = self.export_events().between(range.after, range.before);
        let export = if range.decrypts { export.decrypted() } else { export };
        Box::pin(async move { export.page().await })
    }

    fn left_behind(&mut self, end: HistoryCursor) -> BoxFuture<'_, Result<Vec<LeftBehind>, Fault>> {
        let export = self.export_events().between(None, Some(end));
        Box::pin(async move { export.besides_events().await })
    }
}

/// True if `line` has a value such as `{"person":"17","encrypted":"9f…"}`. Inside a text, these quotes would be
/// escaped.
fn has_encrypted_data(line: &str) -> bool {
    line.contains(r#"{"person":"#) && line.contains(r#","encrypted":""#)
}

fn parse_cursor(text: &str) -> Result<HistoryCursor, Fault> {
    text.parse().map_err(|error| Fault::internal(format!("the node's cursor `{text}` is {error}")))
}

catga_vocabulary::debug_struct!(ShardExport, |export| shards: export.shards, range: export.range);
