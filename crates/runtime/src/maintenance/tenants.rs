//! Gives a tenant the data from before the program had tenants, and removes the data of a tenant.
//!
//! - [`scan`] finds the streams of the journal, since no index lists them by tenant.
//! - [`assigning`] records the owners of streams, people and jobs.
//! - [`clearing`] discards jobs, cancels sagas and erases people.
//!
//! It also tells which tenants the newest effects belong to, so that the live queries of other tenants can rest.

mod assigning;
mod clearing;
mod scan;

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_journal::Filter;
use catga_vocabulary::{
    Aggregate, Boundary, Context, Fault, Offset, RecordedEvent, StreamKey, StreamName,
    check_tenant_name, person_id, person_record,
};

use self::scan::StreamScan;
use crate::base::context::last_event;
use crate::base::failure_events::send_name;
use crate::command::Commands;
use crate::command::streams::tenants::{assigned_stream, is_built_in, unowned_streams};

/// The most events that one call reads.
const EVENTS_MAX: usize = 4096;

/// Assigns streams and people to a tenant, and removes what a tenant has. Get it from
/// [`Node::tenants`](crate::Node::tenants).
///
/// It works on any node. The call of one tenant gets `denied` for another. Each method is safe to repeat, so call it
/// again after a fault or a crash. **On shards it covers only the shard of this node**: call it on each shard.
///
/// ```
/// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
/// // The service had one customer before it called `separate_tenants`.
/// node.tenants().assign_all("acme").await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Tenants<'n>(pub(crate) &'n Commands);

/// The result of [`Tenants::clear`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClearedTenant {
    /// The number of jobs that were discarded, with their dead letters.
    pub jobs: u64,
    /// The number of sagas that were still open. They are cancelled, and end after their compensations.
    pub open_sagas: u64,
    /// The number of people who were erased.
    pub people: u64,
}

/// The streams of a tenant that have not ended, from [`Tenants::streams`].
#[derive(Debug)]
#[must_use = "nothing is read before `next`"]
pub struct TenantStreams<'n> {
    commands: &'n Commands,
    tenant: String,
    scan: StreamScan<'n>,
}

impl<'n> Tenants<'n> {
    /// Makes `tenant` the owner of the aggregate `key`, which has none. This cannot be undone.
    ///
    /// Subscribers and importers then get the former events of the stream with that tenant.
    ///
    /// # Errors
    /// `not-found` if the stream does not exist, `wrong-state` if another tenant owns it, and `invalid-message` if
    /// tenants share the aggregate.
    pub async fn assign<A: Aggregate>(
        self,
        key: &(impl StreamKey + ?Sized),
        tenant: &str,
    ) -> Result<(), Fault> {
        check(self.0, tenant)?;
        let stream = StreamName::of::<A>(key);
        A::check_key(&key, &stream)?;
        assigning::assign_one(self.0, stream, tenant).await
    }

    /// As [`assign`](Self::assign), for a person who was added without a tenant.
    ///
    /// # Errors
    /// As for `assign`. `invalid-message` if the ids of people are global.
    pub async fn assign_person(
        self,
        id: &(impl StreamKey + ?Sized),
        tenant: &str,
    ) -> Result<(), Fault> {
        check(self.0, tenant)?;
        assigning::assign_one(self.0, person_record(&person_id(id)), tenant).await
    }

    /// As [`assign`](Self::assign), for the waiting job `name` from before the program had tenants.
    ///
    /// # Errors
    /// `not-found` if there is no such job, or if it is already being passed to another application.
    pub async fn assign_job(
        self,
        name: &(impl StreamKey + ?Sized),
        tenant: &str,
    ) -> Result<(), Fault> {
        check(self.0, tenant)?;
        assigning::assign_job(self.0, &send_name(name), tenant).await
    }

    /// Assigns all streams and people without an owner, and the jobs from before the program had tenants. Returns
    /// their number. It reads the whole history.
    ///
    /// Open sagas get no tenant.
    ///
    /// # Errors
    /// When the journal cannot be read or written. The assignments so far remain.
    pub async fn assign_all(self, tenant: &str) -> Result<u64, Fault> {
        check(self.0, tenant)?;
        assigning::assign_all(self.0, tenant).await
    }

    /// Lists the tenant's aggregates that have not ended, the oldest first, so that the program can end each with an
    /// event of its own. It reads the whole history, one page at a time.
    pub fn streams(self, tenant: &str) -> TenantStreams<'n> {
        let scan = StreamScan::of_all(&self.0.node);
        TenantStreams { commands: self.0, tenant: tenant.to_owned(), scan }
    }

    /// Discards the tenant's jobs and their dead letters, cancels its open sagas, and erases its people. The journal
    /// keeps `reason`, which must have no personal data. Streams stay: see [`streams`](Self::streams).
    ///
    /// A running attempt or a compensation may still add a job or a person. So repeat the call until it finds nothing.
    /// People with [global ids](crate::Builder::person_ids_are_global) belong to no tenant, and are not erased.
    ///
    /// **On shards this covers only the shard of this node.** Call it on each shard.
    ///
    /// # Errors
    /// When the journal cannot be read or written. `wrong-state` if a person has no owner, or is shared with the
    /// tenant since an earlier release; all else is then cleared.
    pub async fn clear(self, tenant: &str, reason: &str) -> Result<ClearedTenant, Fault> {
        check(self.0, tenant)?;
        let jobs = Box::pin(clearing::discard_jobs(self.0, tenant)).await?;
        let open_sagas = Box::pin(clearing::cancel_sagas(self.0, tenant, reason)).await?;
        let people = Box::pin(clearing::erase_people(self.0, tenant, reason)).await?;
        tracing::info!(tenant, jobs, open_sagas, people, "cleared a tenant in this journal");
        Ok(ClearedTenant { jobs, open_sagas, people })
    }

    /// The tenants of the effects after `after` and up to `upto`. `None` if one of those effects may concern all
    /// tenants: it has no event, or an event without a tenant or of a shared stream. Also if they cannot be read at
    /// once.
    #[doc(hidden)]
    pub async fn active(&self, after: Offset, upto: Offset) -> Option<BTreeSet<Arc<str>>> {
        if !self.0.streams.tenants.are_separate() {
            return None;
        }
        let mut tenants = BTreeSet::new();
        let page = self.0.node.journal.page(after, &Filter::All, EVENTS_MAX).await.ok()?;
        let mut reached = after;
        for event in page.events.iter().take_while(|event| event.meta.position.offset <= upto) {
            if event.meta.position.offset > reached.next() || !self.is_private(event) {
                return None;
            }
            reached = event.meta.position.offset;
            tenants.insert(event.meta.tenant.clone()?);
        }
        (reached == upto).then_some(tenants)
    }

    fn is_private(self, event: &RecordedEvent) -> bool {
        let category = event.meta.stream.category();
        self.0.streams.tenants.separates(category)
            || (is_built_in(category) && assigned_stream(event).is_none())
    }
}

impl TenantStreams<'_> {
    /// The next stream that began before the first call; `None` after the last one.
    ///
    /// # Errors
    /// When the journal cannot be read. `wrong-state` at a stream without an owner, which may be the tenant's.
    ///
    /// # Cancel safety
    /// After a fault or a dropped future a stream may be missing, so begin a new list.
    pub async fn next(&mut self) -> Result<Option<StreamName>, Fault> {
        let commands = self.commands;
        check(commands, &self.tenant)?;
        while let Some(stream) = self.scan.next().await? {
            if !is_separated_aggregate(commands, &stream) {
                continue;
            }
            let owner = commands.streams.tenants.owner(&stream).await?.flatten();
            let Some(owner) = owner else { return Err(unowned_streams(stream.category())) };
            if *owner != *self.tenant {
                continue;
            }
            let last = last_event(&*commands.node.journal, &stream).await?;
            if last.is_some_and(|event| event.boundary() != Some(Boundary::End)) {
                return Ok(Some(stream));
            }
        }
        Ok(None)
    }
}

/// Fails unless the program has tenants, and `tenant` can be one.
fn check(commands: &Commands, tenant: &str) -> Result<(), Fault> {
    if !commands.streams.tenants.are_separate() {
        let message = "the program has no tenants: call `.separate_tenants()` on the builder";
        return Err(Fault::internal(message));
    }
    if Context::current().tenant.is_some_and(|own| *own != *tenant) {
        return Err(Fault::denied("the call acts for another tenant"));
    }
    check_tenant_name(tenant).map_err(|why| Fault::invalid(why).of_call())
}

/// True for the stream of an aggregate that tenants do not share.
fn is_separated_aggregate(commands: &Commands, stream: &StreamName) -> bool {
    commands.streams.tenants.separates(stream.category())
}

/// The stored id of the person whose stream this is. `None` if people belong to no tenant, and for Catga's own keys.
fn separated_person<'a>(commands: &Commands, stream: &'a StreamName) -> Option<&'a str> {
    let id = stream.as_str().strip_prefix(person_record("").as_str())?;
    let is_built_in = id.is_empty() || id.starts_with("catga.");
    if is_built_in || commands.people.ids_are_global { None } else { Some(id) }
}
