//! Checks that a call uses only the streams of its own tenant.
//!
//! A stream belongs to its *owner*: the tenant that recorded its first event. So all nodes agree on it, also for the
//! streams from before the program declared its tenants. A record has the owner if the stream began without one and was
//! [assigned](assignment), or if retention has forgotten its first event.

use std::borrow::Cow;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use bytes::Bytes;
use catga_journal::KeptFrom;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{
    Condition, EventMeta, Fault, FaultCode, Offset, RecordedEvent, StreamName, Tx, check_owner,
    needs_tenant,
};
use quick_cache::UnitWeighter;
use quick_cache::sync::{Cache, DefaultLifecycle};

use crate::base::context::NodeContext;
use crate::base::dead_letter::own_event;
use crate::base::tenant_rules::TenantScope;
use crate::command::commit::Writes;

/// The owners of at most this many streams are cached. The cache exists because finding the first event of a long
/// stream is slow.
const STREAMS_MAX: usize = 65_536;

/// The key prefix of the records that have the owners of streams.
pub(crate) const OWNER_PREFIX: &str = "catga.agenda/tenant/";

/// The event that gives a stream an owner. The name of that stream follows [`ASSIGNED_PREFIX`] in the event's own.
const ASSIGNED: &str = "catga.tenant.assigned";
const ASSIGNED_PREFIX: &str = "catga.tenant/";

/// The tenant of a stream; `None` if it has none.
type Owner = Option<Arc<str>>;

/// Compares the tenants of calls with the owners of streams.
#[derive(Debug)]
pub(crate) struct StreamTenants {
    node: Arc<NodeContext>,
    /// The owners of recently used streams. A stream without an owner is not cached, since it may get one. The hasher
    /// has no random seed, since simulations must be deterministic.
    owners: Cache<StreamName, Arc<str>, UnitWeighter, BuildHasherDefault<DefaultHasher>>,
}

impl StreamTenants {
    pub(crate) fn new(node: Arc<NodeContext>) -> Self {
        let hasher = BuildHasherDefault::default();
        let lifecycle = DefaultLifecycle::default();
        let owners = Cache::with(STREAMS_MAX, STREAMS_MAX as u64, UnitWeighter, hasher, lifecycle);
        Self { node, owners }
    }

    /// Checks that a call of `tenant` may use `stream`.
    ///
    /// If the stream has no events yet, another tenant may still begin it. This function then returns a condition for
    /// the caller's effect: that the stream is still absent.
    pub(crate) async fn admit(
        &self,
        stream: &StreamName,
        tenant: Option<&str>,
    ) -> Result<Option<Condition>, Fault> {
        self.node.check_tenant(tenant)?;
        if !self.are_separate() || !self.separates(stream.category()) {
            return Ok(None);
        }
        match (self.owner(stream).await?, tenant) {
            (Some(_), Some(_)) if Failpoint::OwnerUnchecked.is_active() => Ok(None),
            (Some(owner), _) => {
                check_owner(stream.category(), owner.as_deref(), tenant).map(|()| None)
            }
            (None, Some(_)) => Ok(Some(Condition::StreamAbsent { stream: stream.clone() })),
            (None, None) => Err(needs_tenant(stream.category())),
        }
    }

    /// Checks the streams that `tx` writes without having loaded them, and adds the resulting conditions to `tx`.
    pub(crate) async fn admit_writes(&self, tx: &Tx) -> Result<(), Fault> {
        let tenant = tx.context().tenant.as_deref();
        let streams = tx.with_staged(|staged| match tenant {
            Some(_) => staged.appended_streams(),
            // A call without a tenant may not begin a stream either, which it has loaded and found absent.
            None => staged.events.iter().map(|event| event.stream.clone()).collect(),
        });
        for stream in streams {
            let still_absent = self.admit(&stream, tenant).await?;
            tx.with_staged(|staged| staged.conditions.extend(still_absent));
        }
        Ok(())
    }

    pub(crate) async fn admit_read(
        &self,
        stream: &StreamName,
        scope: &TenantScope,
    ) -> Result<(), Fault> {
        match scope {
            TenantScope::Of(tenant) => self.admit(stream, tenant.as_deref()).await.map(drop),
            TenantScope::All => Ok(()),
        }
    }

    /// Checks that a read of several streams says for whom it is made.
    pub(crate) fn admit_listing(&self, scope: &TenantScope) -> Result<(), Fault> {
        match scope {
            TenantScope::Of(None) if self.are_separate() => Err(Fault::denied(
                "the program has tenants, and this read has none; add `.of_tenant(…)` or `.all_tenants()` to it, or \
                 give a spawned task the `Context::current()` of its handler",
            )),
            scope => self.node.check_tenant(scope.tenant()),
        }
    }

    /// Checks that a read within `scope` may have `event`.
    pub(crate) async fn admit_event(
        &self,
        event: &EventMeta,
        scope: &TenantScope,
    ) -> Result<(), Fault> {
        // Catga's own streams, such as those of sagas, have no owner. But each of their events may hold the data of the
        // call that recorded it.
        if let TenantScope::Of(tenant) = scope
            && self.are_separate()
            && is_built_in(event.stream.category())
            && event.tenant != *tenant
        {
            return Err(Fault::denied("the event was not recorded for the tenant of the call"));
        }
        self.admit_read(&event.stream, scope).await
    }

    /// Fails if the stream of `event` needs an owner and has none, since the list of any tenant might lack it.
    pub(crate) async fn check_owned(&self, event: &EventMeta) -> Result<(), Fault> {
        let category = event.stream.category();
        if self.separates(category) && self.owner(&event.stream).await? == Some(None) {
            return Err(unowned_streams(category));
        }
        Ok(())
    }

    /// Gives `event` the owner of its stream as its tenant, if it was recorded without one.
    pub(crate) async fn with_owner<'e>(
        &self,
        event: &'e RecordedEvent,
    ) -> Result<Cow<'e, RecordedEvent>, Fault> {
        let mut event = Cow::Borrowed(event);
        if event.meta.tenant.is_none() && self.separates(event.meta.stream.category()) {
            let owner = Box::pin(self.owner(&event.meta.stream)).await?;
            event.to_mut().meta.tenant = owner.flatten();
        }
        Ok(event)
    }

    /// Preserves the owner of `stream` when the events before `kept` are forgotten.
    ///
    /// The owner is then read from the first kept event, which usually has the same tenant. If it does not, this adds a
    /// record with the owner to `writes`.
    pub(crate) async fn keep_owner(
        &self,
        stream: &StreamName,
        kept: KeptFrom,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let page = self.node.journal.stream_page_before(stream, kept.offset.next(), 1).await;
        let record = self.node.journal.record(&owner_key(stream)).await?;
        let (owner, page) = match (self.owner(stream).await, page) {
            (Ok(owner), Ok(page)) => (owner, page),
            (Err(fault), _) | (_, Err(fault)) if self.are_separate() => return Err(fault),
            // Ignore a failed read if the program has no tenants. Damage in the events that are about to be forgotten
            // must not stop retention.
            _ => return Ok(()),
        };

        if let Some(owner) = owner
            && let Some(first_kept) = page.events.first()
            && owner != first_kept.meta.tenant
        {
            let name = Bytes::copy_from_slice(owner.unwrap_or_default().as_bytes());
            // The stream may be assigned meanwhile.
            writes.require(owner_key(stream), record.map(|record| record.offset));
            writes.put(owner_key(stream), name);
        }
        Ok(())
    }

    /// True if the streams of `category` belong to tenants. The category is spelt as in the names of streams.
    pub(crate) fn separates(&self, category: &str) -> bool {
        let Some(rules) = self.node.tenant_rules.get() else { return false };
        rules.are_separate && !is_built_in(category) && !rules.shared.contains(category)
    }

    #[inline]
    pub(crate) fn are_separate(&self) -> bool {
        self.node.has_tenants()
    }

    /// Finds the owner of `stream`; `None` if this node has no event of the stream.
    pub(crate) async fn owner(&self, stream: &StreamName) -> Result<Option<Owner>, Fault> {
        if let Some(owner) = self.owners.get(stream) {
            return Ok(Some(Some(owner)));
        }

        let page = self.node.journal.stream_page(stream, Offset::ZERO, 1).await?;
        let Some(first) = page.events.first() else { return Ok(None) };
        let mut owner = first.meta.tenant.clone();
        if (first.meta.version > 1 || owner.is_none())
            && let Some(record) = self.node.journal.record(&owner_key(stream)).await?
        {
            let name = String::from_utf8_lossy(&record.value);
            owner = (!name.is_empty()).then(|| name.into());
        }
        if let Some(owner) = &owner {
            self.owners.insert(stream.clone(), Arc::clone(owner));
        }
        Ok(Some(owner))
    }
}

/// The refusal of a tenant's list that might lack a stream of `category`.
pub(crate) fn unowned_streams(category: &str) -> Fault {
    let message = format!(
        "streams of `{category}` belong to no tenant, so this list might lack them; give them one with \
         `node.tenants().assign_all(…)` or `assign(…)`. Only if every tenant may read and change them, declare \
         `.shared_by_tenants::<…>()`"
    );
    Fault::new(FaultCode::WrongState, message)
}

/// The writes that give `stream`, which exists and has no owner, to `tenant`. They conflict if it has got an owner
/// meanwhile.
pub(crate) fn assignment(stream: &StreamName, tenant: &str) -> Writes {
    let own_stream = StreamName::from_stored([ASSIGNED_PREFIX, stream.as_str()].concat());
    let payload = serde_json::json!({ "stream": stream.as_str(), "tenant": tenant }).to_string();

    let mut writes = Writes::default();
    writes.conditions.push(Condition::StreamAbsent { stream: own_stream.clone() });
    writes.events.push(own_event(own_stream, ASSIGNED, payload.into()));
    writes.put(owner_key(stream), Bytes::copy_from_slice(tenant.as_bytes()));
    writes
}

/// The stream to which `event` has given an owner, if it is such an event.
pub(crate) fn assigned_stream(event: &RecordedEvent) -> Option<StreamName> {
    event.meta.stream.as_str().strip_prefix(ASSIGNED_PREFIX).map(StreamName::from_stored)
}

/// True for Catga's own streams: those of unique values, people and sagas. These features have their own rules.
pub(crate) fn is_built_in(category: &str) -> bool {
    category.starts_with("catga.")
}

/// The key of the record with the owner of `stream`. The record has the name of the tenant, or is empty if the stream
/// belongs to no tenant.
fn owner_key(stream: &StreamName) -> StreamName {
    StreamName::from_stored([OWNER_PREFIX, stream.as_str()].concat())
}
