//! Checks that a call uses only the streams of its own tenant.
//!
//! A stream belongs to its *owner*: the tenant that recorded its first event. If the program has called
//! `separate_tenants`, a call of another tenant is refused. Otherwise that call goes on, and the node raises a finding.
//!
//! The owner is read from the first event of the stream. So all nodes agree on it, and the rule also holds for the
//! streams from before the program called `separate_tenants`. When retention forgets that event, this file stores the
//! owner in a record if necessary.

use std::collections::BTreeSet;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catga_core::{Condition, EventMeta, Fault, Offset, StreamName, Tx};
use catga_journal::KeptFrom;
use quick_cache::UnitWeighter;
use quick_cache::sync::{Cache, DefaultLifecycle};

use crate::base::context::NodeContext;
use crate::command::commit::Writes;
use crate::{Finding, FindingCode};

/// The owners of at most this many streams are cached. The cache exists because finding the first event of a long
/// stream is slow.
const STREAMS_MAX: usize = 65_536;

/// The key prefix of the records that preserve the owners of streams.
pub(crate) const OWNER_PREFIX: &str = "catga.agenda/tenant/";

/// The tenant that began a stream; `None` if the call that began it had no tenant.
type Owner = Option<Arc<str>>;

/// What the program has declared about its tenants.
#[derive(Debug, Default)]
pub(crate) struct TenantRules {
    /// True if a call to the stream of another tenant is refused, and not only reported.
    pub(crate) are_separate: bool,
    /// The categories of streams that all tenants may use, spelt as in the stored names of streams.
    pub(crate) shared: BTreeSet<String>,
}

/// Compares the tenants of calls with the owners of streams.
#[derive(Debug)]
pub(crate) struct StreamTenants {
    node: Arc<NodeContext>,
    /// Set before the node serves.
    pub(crate) rules: OnceLock<TenantRules>,
    /// The owners of recently used streams. The hasher has no random seed, since simulations must be deterministic.
    owners: Cache<StreamName, Owner, UnitWeighter, BuildHasherDefault<DefaultHasher>>,
}

impl StreamTenants {
    pub(crate) fn new(node: Arc<NodeContext>) -> Self {
        let hasher = BuildHasherDefault::default();
        let lifecycle = DefaultLifecycle::default();
        let owners = Cache::with(STREAMS_MAX, STREAMS_MAX as u64, UnitWeighter, hasher, lifecycle);
        Self { node, rules: OnceLock::new(), owners }
    }

    /// Checks that `tenant` may use `stream`.
    ///
    /// If tenants are separate and the stream has no events yet, another tenant may still begin it. This function then
    /// returns a condition for the caller's effect: that the stream is still absent.
    ///
    /// # Errors
    /// Only if tenants are separate: `denied` if the stream belongs to another tenant, or the fault of a failed read.
    pub(crate) async fn admit(
        &self,
        stream: &StreamName,
        tenant: Option<&str>,
    ) -> Result<Option<Condition>, Fault> {
        let Some(tenant) = tenant else { return Ok(None) };
        let Some(rules) = self.rules.get() else { return Ok(None) };
        let category = stream.category();
        if is_built_in(stream) || rules.shared.contains(category) {
            return Ok(None);
        }

        match self.owner(stream).await {
            // Another tenant began the stream.
            Ok(Some(Some(owner))) if *owner != *tenant => {
                if rules.are_separate {
                    return Err(Fault::denied(format!(
                        "this `{category}` belongs to another tenant"
                    )));
                }
                self.node.findings.warn(shared_stream_finding(category));
                Ok(None)
            }
            Ok(None) if rules.are_separate => {
                Ok(Some(Condition::StreamAbsent { stream: stream.clone() }))
            }
            Err(fault) if rules.are_separate => Err(fault),
            // The stream belongs to this tenant or to no tenant, or the program does not separate tenants.
            _ => Ok(None),
        }
    }

    /// Checks the streams to which `tx` appends without having loaded them, and adds the resulting conditions to `tx`.
    pub(crate) async fn admit_appends(&self, tx: &Tx) -> Result<(), Fault> {
        let tenant = tx.context().tenant.as_deref();
        if tenant.is_none() {
            return Ok(());
        }
        for stream in tx.with_staged(|staged| staged.appended_streams()) {
            let still_absent = self.admit(&stream, tenant).await?;
            tx.with_staged(|staged| staged.conditions.extend(still_absent));
        }
        Ok(())
    }

    /// Checks that `tenant` may read `event`.
    pub(crate) async fn admit_event(
        &self,
        event: &EventMeta,
        tenant: Option<&str>,
    ) -> Result<(), Fault> {
        let is_foreign = match (tenant, event.tenant.as_deref()) {
            (Some(reader), Some(writer)) => reader != writer,
            _ => false,
        };
        // Catga's own streams, such as those of sagas, have no owner. But each of their events may hold the data of the
        // tenant that recorded it.
        if is_foreign && self.are_separate() && is_built_in(&event.stream) {
            return Err(Fault::denied("the event belongs to another tenant"));
        }
        self.admit(&event.stream, tenant).await.map(drop)
    }

    /// Preserves the owner of `stream` when the events before `kept` are forgotten.
    ///
    /// The owner is then read from the first kept event, which usually has the same tenant. If it does not, for example
    /// because a schedule has recorded it, this adds a record with the owner to `writes`.
    pub(crate) async fn keep_owner(
        &self,
        stream: &StreamName,
        kept: KeptFrom,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let page = self.node.journal.stream_page_before(stream, kept.offset.next(), 1).await;
        let (owner, page) = match (self.owner(stream).await, page) {
            (Ok(owner), Ok(page)) => (owner, page),
            (Err(fault), _) | (_, Err(fault)) if self.are_separate() => return Err(fault),
            // Ignore a failed read if the program does not separate tenants. Damage in the events that are about to be
            // forgotten must not stop retention.
            _ => return Ok(()),
        };

        if let Some(owner) = owner
            && let Some(first_kept) = page.events.first()
            && owner != first_kept.meta.tenant
        {
            let name = Bytes::copy_from_slice(owner.unwrap_or_default().as_bytes());
            writes.put(owner_key(stream), name);
        }
        Ok(())
    }

    /// True if a tenant may not read the streams of `category` that another tenant began. The category is spelt as in the
    /// names of streams.
    pub(crate) fn separates(&self, category: &str) -> bool {
        self.rules.get().is_some_and(|rules| rules.are_separate && !rules.shared.contains(category))
    }

    fn are_separate(&self) -> bool {
        self.rules.get().is_some_and(|rules| rules.are_separate)
    }

    /// Finds the owner of `stream`; `None` if this node has no event of the stream.
    pub(crate) async fn owner(&self, stream: &StreamName) -> Result<Option<Owner>, Fault> {
        if let Some(owner) = self.owners.get(stream) {
            return Ok(Some(owner));
        }

        let page = self.node.journal.stream_page(stream, Offset::ZERO, 1).await?;
        let Some(first) = page.events.first() else { return Ok(None) };
        let mut owner = first.meta.tenant.clone();
        // If earlier events are forgotten, this event's tenant may not be the owner. `keep_owner` has then stored the
        // owner in a record.
        if first.meta.version > 1
            && let Some(record) = self.node.journal.record(&owner_key(stream)).await?
        {
            let name = String::from_utf8_lossy(&record.value);
            owner = (!name.is_empty()).then(|| name.into());
        }
        self.owners.insert(stream.clone(), owner.clone());
        Ok(Some(owner))
    }
}

/// True for Catga's own streams: those of unique values, people and sagas. These features have their own rules.
fn is_built_in(stream: &StreamName) -> bool {
    stream.as_str().starts_with("catga.")
}

/// The key of the record that preserves the owner of `stream`. The record has the name of the tenant, or is empty if
/// the stream belongs to no tenant.
fn owner_key(stream: &StreamName) -> StreamName {
    StreamName::from_stored([OWNER_PREFIX, stream.as_str()].concat())
}

fn shared_stream_finding(category: &str) -> Finding {
    let message = format!(
        "a tenant has used a stream of `{category}` that another tenant began; put the tenant into its key and call \
         `.separate_tenants()` on the builder, or declare the aggregate with `.shared_by_tenants::<…>()`"
    );
    FindingCode::StreamShared.finding(message).with("category", category)
}
