//! Reads the indexes of an aggregate: one state, or the states, the count or a sum of a selection.
//!
//! Each read uses one snapshot of the store, so a page shows one moment even while commands go on.
//!
//! - [`selection`] describes a list.
//! - [`matches`](mod@matches) finds its entries, and chooses how.
//! - [`sieve`] applies its filters, mostly by their [`postings`].
//! - [`cursor`] says where a page begins.

mod cursor;
mod matches;
mod postings;
pub(crate) mod selection;
mod sieve;

use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use catga_journal::segment::SegmentError;
use catga_journal::store::{KeyRange, Snapshot};
use catga_vocabulary::{CursorCipher, Fault, FaultCode, StreamName, TwoWayPaged, decode_integer};

use self::cursor::{Cursors, Side};
use self::matches::{Found, Matches, Scope};
use self::selection::{Filter, Selection};
use super::Indexer;
use super::definition::AnyState;
use super::generation::Generation;
use super::layout::{self, CREATED, NO_TENANT};
use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::base::tenant_rules::TenantScope;
use crate::command::Commands;
use crate::command::streams::tenants::unowned_streams;
use crate::history::events::StateError;

/// A long read lets other tasks run after this many states.
const STATES_PER_TURN: usize = 128;

/// How much one read returns at most.
#[derive(Clone, Copy)]
pub(crate) struct ReadLimit {
    pub(crate) states: usize,
    /// The read ends once its stored states have this size.
    pub(crate) bytes: usize,
    /// True if the caller gets a cursor, so that the read may end before it has its states.
    pub(crate) may_end_early: bool,
}

/// Who reads.
pub(crate) struct Caller {
    pub(crate) scope: TenantScope,
    /// True if the read adds a condition to the transaction of the caller.
    pub(crate) needs_guard: bool,
    /// True if a list may lack the streams that have failed.
    pub(crate) accepts_incomplete: bool,
}

/// What a sum adds for each entry.
#[derive(Clone, Copy)]
pub(crate) enum Summand<'a> {
    /// The integer that follows the parts which all entries share.
    NextPart,
    /// A number of the state; `None` if it is no `i128`.
    OfState(&'a (dyn Fn(&AnyState) -> Option<i128> + Sync)),
}

/// The contents of the store at one moment, as one caller sees them.
struct Source {
    generation: Arc<Generation>,
    snapshot: Snapshot,
    /// `None` for the scope of all callers.
    tenant: Option<String>,
}

/// A selection within the current contents of the store.
pub(crate) struct Reader<'a> {
    source: Source,
    selection: &'a Selection,
    /// The entries of the index that orders the list.
    range: KeyRange,
}

/// The states that one read has found, in the direction of the read.
#[derive(Default)]
struct Run {
    states: Vec<AnyState>,
    /// The place of the first state.
    first: Option<Vec<u8>>,
    /// The place after which the list goes on; none at its end.
    last: Option<Vec<u8>>,
}

impl Indexer {
    /// Returns the state of `stream` if the store has it, and if it plainly lies within `scope`. Otherwise the caller
    /// folds the stream, so this never waits for the indexes.
    pub(crate) async fn stored_state(
        &self,
        node: &NodeContext,
        stream: &StreamName,
        scope: &TenantScope,
    ) -> Option<AnyState> {
        let journal = &node.journal;
        let applied = journal.applied().get();
        let generation = self.serving().filter(|serving| !serving.is_inherited)?;
        let snapshot = generation.store.snapshot();
        let record = generation.record(&snapshot, &self.definition.key_of(stream)).ok()??;

        let is_own = record.owner.is_some() && record.owner.as_deref() == scope.tenant();
        if generation.separates_tenants && !is_own && !matches!(scope, TenantScope::All) {
            return None;
        }
        if snapshot.offset() < applied {
            let newer = journal.stream_after(stream, record.version).await.ok()?;
            if !newer.events.is_empty() {
                return None;
            }
        }
        self.definition.decode(&record, false)
    }

    /// Waits until the indexes have all that the node has applied, and begins to read `selection`.
    pub(crate) async fn reader<'a>(
        &self,
        commands: &Commands,
        selection: &'a Selection,
        caller: &Caller,
    ) -> Result<Reader<'a>, Fault> {
        commands.node.copied.check_not_copied(&self.definition.stored_category)?;
        let (generation, snapshot) = loop {
            let generation = self.current(commands).await?;
            let snapshot = generation.snapshot();
            // The store of a retired generation may be empty already.
            if !generation.is_retired() {
                break (generation, snapshot);
            }
        };
        if snapshot.needs_merge() {
            generation.save_if_due();
        }
        let mut tenant = None;
        if generation.separates_tenants {
            commands.streams.tenants.admit_listing(&caller.scope)?;
            tenant = caller.scope.tenant();
        }
        let source = Source { generation, snapshot, tenant: tenant.map(str::to_owned) };
        let Source { generation, snapshot, .. } = &source;
        let number = selection.index.map_or(CREATED, |name| source.number_of(name));
        let category = self.definition.category;
        // The list of any tenant might lack a stream without an owner.
        if tenant.is_some() && generation.has_entries(snapshot, number, Some(NO_TENANT))? {
            return Err(unowned_streams(category));
        }
        if (caller.needs_guard || !caller.accepts_incomplete)
            && generation.lacks_streams(snapshot, tenant)?
        {
            return Err(lacks_streams(category, caller));
        }
        let range = selection.key_range(source.prefix(number));
        Ok(Reader { source, selection, range })
    }
}

/// The fault of a list while a stream of the aggregate `category` has failed.
#[cold]
fn lacks_streams(category: &str, caller: &Caller) -> Fault {
    let what =
        format!("the indexes of `{category}` lack a stream that cannot be folded or indexed");
    if !caller.accepts_incomplete {
        return Fault::incomplete(format_args!("{what}"));
    }
    let message = format!(
        "{what}, so no condition can guard a decision by their lists; if it needs none, read through `.unguarded()`"
    );
    Fault::new(FaultCode::ProjectionQuarantined, message)
}

/// The fault of a sum that its type cannot hold.
#[cold]
pub(crate) fn sum_overflows() -> Fault {
    let message = "the sum of a list does not fit its type; sum in a wider one, such as `i128`";
    Fault::new(FaultCode::AnswerTooLarge, message)
}

/// The keys of those of a record's `entries` that are in the index `number`.
fn entries_of<'a>(entries: &'a [&'a [u8]], number: u8) -> impl Iterator<Item = &'a [u8]> {
    let earlier = entries.partition_point(|entry| entry.first() < Some(&number));
    entries[earlier..].iter().map_while(move |entry| entry.strip_prefix(&[number]))
}

impl Source {
    fn number_of(&self, index: &str) -> u8 {
        let mut numbered = self.generation.definition.indexing.methods.iter().zip(1..);
        let found = numbered.find(|(method, _)| method.name == index);
        found.expect("the macro declares each index that it names").1
    }

    fn prefix(&self, number: u8) -> Vec<u8> {
        layout::entry_prefix(number, self.tenant.as_deref())
    }

    fn prefix_of(&self, index: &str) -> Vec<u8> {
        self.prefix(self.number_of(index))
    }

    /// The entries that pass `filter`.
    fn ranges_of(&self, filter: &Filter) -> Vec<KeyRange> {
        let prefix = self.prefix_of(filter.index);
        let range = |(from, to)| KeyRange { prefix: prefix.clone(), from, to };
        filter.key_bounds().into_iter().map(range).collect()
    }

    fn read<T>(&self, result: Result<T, SegmentError>) -> Result<T, Fault> {
        result.map_err(|error| self.generation.store_fault(&error))
    }

    fn count(&self, range: &KeyRange) -> Result<u64, Fault> {
        self.read(self.snapshot.count(range))
    }

    /// The encoded record of the stream whose entry has this `value`.
    fn record(&self, value: &[u8]) -> Result<Bytes, Fault> {
        let (key, _) = layout::split_value(value);
        self.generation.get(&self.snapshot, &layout::record_key(key))?.ok_or_else(|| {
            let stream = self.generation.definition.stream_of(key);
            self.generation.damaged(&format_args!("the entry of {stream} has no record"))
        })
    }

    fn decode_state(&self, encoded: &[u8]) -> Option<(AnyState, usize)> {
        let Generation { definition, is_inherited, .. } = &*self.generation;
        Some((definition.decode_state(encoded, *is_inherited)?, encoded.len()))
    }

    /// The state of the current match, and the size in which it is stored.
    async fn state(
        &self,
        node: &NodeContext,
        matches: &Matches<'_>,
    ) -> Result<(AnyState, usize), Fault> {
        let (key, in_entry) = layout::split_value(&matches.current.stream);
        if let Some(state) = in_entry.and_then(|encoded| self.decode_state(encoded)) {
            return Ok(state);
        }
        let bytes = matches.record()?;
        if let Some(state) = layout::state_in(&bytes).and_then(|encoded| self.decode_state(encoded))
        {
            return Ok(state);
        }

        let record = self.generation.decode_record(&self.snapshot, bytes)?;
        let stream = self.generation.definition.stream_of(key);
        match self.generation.state_of(&*node.journal, &stream, &record).await {
            Ok(state) => Ok((state, record.state_bytes())),
            Err(StateError::Fault(fault)) => Err(fault),
            // The stream has ended or begun again since the snapshot, and its events are forgotten already.
            Err(error) => Err(Fault::new(FaultCode::PositionNotReached, error.to_string())),
        }
    }
}

impl Reader<'_> {
    /// All entries of the list, also those that it skips.
    fn whole(&self) -> Scope<'_> {
        Scope {
            source: &self.source,
            selection: self.selection,
            range: self.range.clone(),
            direction: self.selection.direction,
            skip: 0,
            wanted: u64::MAX,
            examined_max: self.selection.examined_max,
        }
    }

    pub(crate) async fn count(&self) -> Result<u64, Fault> {
        match (self.selection.index, self.selection.filters.as_slice()) {
            (_, []) => return self.source.count(&self.range),
            // Each stream has at most one entry with a whole value.
            (None, [filter]) if matches!(filter.whole_values(), Some([_])) => {
                return self.source.count(&self.source.ranges_of(filter)[0]);
            }
            _ => {}
        }
        let mut matches = self.whole().matches().await?;
        let mut count = 0;
        while self.has_match(matches.next().await?)? {
            count += 1;
        }
        Ok(count)
    }

    pub(crate) async fn sum(
        &self,
        node: &NodeContext,
        summand: Summand<'_>,
    ) -> Result<i128, Fault> {
        let mut matches = self.whole().matches().await?;
        let mut sum = 0_i128;
        let mut states = 0_usize;
        while self.has_match(matches.next().await?)? {
            let entry = &matches.current;
            let number = match summand {
                Summand::NextPart => decode_integer(&entry.place[self.selection.equal.len()..]),
                Summand::OfState(number_of) => {
                    states += 1;
                    if states.is_multiple_of(STATES_PER_TURN) {
                        yield_now().await;
                    }
                    number_of(&self.source.state(node, &matches).await?.0)
                }
            };
            sum = number.and_then(|number| sum.checked_add(number)).ok_or_else(sum_overflows)?;
        }
        Ok(sum)
    }

    /// For a read that needs all matches.
    fn has_match(&self, found: Found) -> Result<bool, Fault> {
        match found {
            Found::Match => Ok(true),
            Found::End => Ok(false),
            Found::Limit => Err(self.examines_too_much()),
        }
    }

    #[cold]
    fn examines_too_much(&self) -> Fault {
        let message = format!(
            "a read of a list of `{}` would examine more than {} entries; narrow the list, or raise that limit with \
             `.examine_at_most(…)`",
            self.source.generation.definition.category, self.selection.examined_max
        );
        Fault::new(FaultCode::AnswerTooLarge, message)
    }

    /// Reads the states next to the cursor `after`, or else the first ones. A cursor can only narrow the selection.
    pub(crate) async fn page(
        &self,
        commands: &Commands,
        after: Option<&str>,
        limit: ReadLimit,
    ) -> Result<TwoWayPaged<AnyState>, Fault> {
        let node = &*commands.node;
        let cursors = self.cursors(node, commands.secrets.for_cursors().await?);
        let cursor = after.map(|text| cursors.read(text)).transpose()?;
        let mut scope = self.whole();
        scope.wanted = (limit.states as u64).saturating_add(1);
        if self.selection.filters.is_empty() {
            // It examines only what it returns.
            scope.examined_max = u64::MAX;
        }
        match &cursor {
            Some(cursor) => scope.direction = cursor.narrow(&mut scope.range, scope.direction),
            None => scope.skip = self.selection.skip,
        }
        let matches = scope.matches().await?;
        let first_try = self.run(node, matches, limit).await;
        let run = match first_try {
            // The plan has assumed evenly spread matches, but they may all lie at the far end of the walk.
            Err(fault) if fault.code() == FaultCode::AnswerTooLarge => {
                scope.wanted = u64::MAX;
                let Some(gathered) = scope.gathered().await? else { return Err(fault) };
                self.run(node, gathered, limit).await?
            }
            other => other?,
        };
        if !limit.may_end_early {
            return Ok(TwoWayPaged { items: run.states, next: None, previous: None });
        }

        let back = match &cursor {
            Some(cursor) => Some(cursors.write(cursor.side.opposite(), &cursor.place)),
            None if self.selection.skip == 0 => None,
            None => run.first.map(|first| cursors.write(Side::Before, &first)),
        };
        let mut items = run.states;
        if cursor.is_some_and(|cursor| cursor.side.is_backward()) {
            items.reverse();
            let previous = run.last.map(|last| cursors.write(Side::Before, &last));
            return Ok(TwoWayPaged { items, next: back, previous });
        }
        let next = run.last.map(|last| cursors.write(Side::After, &last));
        Ok(TwoWayPaged { items, next, previous: back })
    }

    async fn run(
        &self,
        node: &NodeContext,
        mut matches: Matches<'_>,
        limit: ReadLimit,
    ) -> Result<Run, Fault> {
        let mut run = Run::default();
        let mut bytes = 0;
        loop {
            let is_full = run.states.len() >= limit.states || bytes >= limit.bytes;
            // Only a cursor needs to know whether a further match follows.
            if is_full && !limit.may_end_early {
                return Ok(run);
            }
            match matches.next().await? {
                Found::End => return Ok(Run { last: None, ..run }),
                Found::Match if is_full => return Ok(run),
                Found::Match => {}
                Found::Limit if !limit.may_end_early || matches.skip > 0 => break,
                Found::Limit if self.selection.index.is_none() => {
                    return Ok(Run { last: Some(matches.current.place), ..run });
                }
                // In another order, a place has a value, and a cursor would tell how long that of a miss is.
                Found::Limit if run.states.is_empty() => break,
                Found::Limit => return Ok(run),
            }

            let entry = &matches.current;
            let (state, stored_bytes) = self.source.state(node, &matches).await?;
            run.states.push(state);
            bytes += stored_bytes;
            run.first.get_or_insert_with(|| entry.place.clone());
            run.last.get_or_insert_default().clone_from(&entry.place);
            if run.states.len().is_multiple_of(STATES_PER_TURN) {
                yield_now().await;
            }
        }
        Err(self.examines_too_much())
    }

    /// A cursor has no meaning in the journal of another shard, or after a change of the index method.
    fn cursors(&self, node: &NodeContext, cipher: CursorCipher) -> Cursors<'_> {
        let definition = &self.source.generation.definition;
        let mut order = format!("{} {} ", node.journal.incarnation(), definition.category);
        let mut methods = definition.indexing.methods.iter();
        if let Some(method) = methods.find(|method| Some(method.name) == self.selection.index) {
            let _ = write!(order, "{} ", method.source_hash);
            (method.describe)(&mut order);
        }
        let wall_ms = node.host.wall_ms();
        Cursors::new(&self.source, self.selection, &self.range, order, cipher, wall_ms)
    }
}
