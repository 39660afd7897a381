//! A stream belongs to the tenant that began it. A call of another tenant is refused, or else reported.
//!
//! The first event names that tenant, so the rule holds on all nodes and for the streams of earlier releases.

use std::collections::BTreeSet;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catga_core::{Condition, EventMeta, Fault, Offset, StreamName, Tx};
use catga_journal::KeptFrom;
use quick_cache::UnitWeighter;
use quick_cache::sync::Cache;

use crate::base::context::NodeContext;
use crate::command::commit::Writes;
use crate::{Finding, FindingCode};

/// The most streams whose owner is cached. Finding the first event of a long stream takes time.
const STREAMS_MAX: usize = 65_536;

/// The tenant that began a stream; none if that call had no tenant.
type Owner = Option<Arc<str>>;

/// What the program has declared about its tenants.
#[derive(Debug, Default)]
pub(crate) struct TenantRules {
    pub(crate) are_separate: bool,
    /// The categories that all tenants may use, as they are stored.
    pub(crate) shared: BTreeSet<String>,
}

/// Compares the tenants of calls with the owners of streams.
#[derive(Debug)]
pub(crate) struct StreamTenants {
    node: Arc<NodeContext>,
    /// Set before the node serves.
    pub(crate) rules: OnceLock<TenantRules>,
    /// The hasher is not randomized, since simulations must be deterministic.
    owners: Cache<StreamName, Owner, UnitWeighter, BuildHasherDefault<DefaultHasher>>,
}

impl StreamTenants {
    pub(crate) fn new(node: Arc<NodeContext>) -> Self {
        let (rules, hasher, lifecycle) = Default::default();
        let owners = Cache::with(STREAMS_MAX, STREAMS_MAX as u64, UnitWeighter, hasher, lifecycle);
        Self { node, rules, owners }
    }

    /// Checks that `tenant` may use `stream`. Returns a condition if that holds only while the stream is absent.
    ///
    /// # Errors
    /// Only if tenants are separate: `denied` for the stream of another one, or the fault of a read.
    pub(crate) async fn admit(
        &self,
        stream: &StreamName,
        tenant: Option<&str>,
    ) -> Result<Option<Condition>, Fault> {
        let Some((tenant, rules)) = tenant.zip(self.rules.get()) else { return Ok(None) };
        let category = stream.category();
        if is_of_catga(stream) || rules.shared.contains(category) {
            return Ok(None);
        }
        match (self.owner(stream).await, rules.are_separate) {
            (Ok(Some(Some(owner))), true) if *owner != *tenant => {
                Err(Fault::denied(format!("this `{category}` belongs to another tenant")))
            }
            (Ok(Some(Some(owner))), false) if *owner != *tenant => {
                self.node.findings.warn(shared_stream(category));
                Ok(None)
            }
            (Ok(None), true) => Ok(Some(Condition::StreamAbsent { stream: stream.clone() })),
            (Err(fault), true) => Err(fault),
            _ => Ok(None),
        }
    }

    /// Checks the streams to which `tx` appends without a load.
    pub(crate) async fn admit_appends(&self, tx: &Tx) -> Result<(), Fault> {
        let tenant @ Some(_) = tx.context().tenant.as_deref() else { return Ok(()) };
        for stream in tx.with_staged(|staged| staged.appended_streams()) {
            let absent = self.admit(&stream, tenant).await?;
            tx.with_staged(|staged| staged.conditions.extend(absent));
        }
        Ok(())
    }

    /// Checks that `tenant` may read an event. Catga's own streams have no owner, but their events hold a tenant's data.
    pub(crate) async fn admit_event(
        &self,
        event: &EventMeta,
        tenant: Option<&str>,
    ) -> Result<(), Fault> {
        let is_foreign = tenant.zip(event.tenant.as_deref()).is_some_and(|(own, its)| own != its);
        if is_foreign && self.are_separate() && is_of_catga(&event.stream) {
            return Err(Fault::denied("the event belongs to another tenant"));
        }
        self.admit(&event.stream, tenant).await.map(drop)
    }

    /// Records the owner of `stream` if the first event that is `kept` names another, as that of a schedule does.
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
            // Damage in events that are due must not stop the retention of other programs.
            _ => return Ok(()),
        };
        if let (Some(owner), Some(kept)) = (owner, page.events.first())
            && owner != kept.meta.tenant
        {
            let owner = Bytes::copy_from_slice(owner.unwrap_or_default().as_bytes());
            writes.put(owner_key(stream), owner);
        }
        Ok(())
    }

    fn are_separate(&self) -> bool {
        self.rules.get().is_some_and(|it| it.are_separate)
    }

    /// None if this node has no event of `stream`.
    async fn owner(&self, stream: &StreamName) -> Result<Option<Owner>, Fault> {
        if let Some(owner) = self.owners.get(stream) {
            return Ok(Some(owner));
        }
        let page = self.node.journal.stream_page(stream, Offset::ZERO, 1).await?;
        let Some(first) = page.events.first() else { return Ok(None) };
        let mut owner = first.meta.tenant.clone();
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

/// True for the streams of unique values, people and sagas, which have rules of their own.
fn is_of_catga(stream: &StreamName) -> bool {
    stream.as_str().starts_with("catga.")
}

/// The record has the name of the tenant, or is empty if the stream has none.
fn owner_key(stream: &StreamName) -> StreamName {
    StreamName::from_stored(["catga.agenda/tenant/", stream.as_str()].concat())
}

fn shared_stream(category: &str) -> Finding {
    let message = format!(
        "a tenant has used a stream of `{category}` that another tenant began; put the tenant into its key and call \
         `.separate_tenants()` on the builder, or declare the aggregate with `.shared_by_tenants::<…>()`"
    );
    FindingCode::StreamShared.finding(message).with("category", category)
}
