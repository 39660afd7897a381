//! Decrypts personal data, and erases people.
//!
//! Each person has an encryption key. That key is stored in a record of the journal, itself encrypted with one of the
//! program's root keys. A `Personal` value is encrypted with the key of its person. Erasing a person empties that
//! record, so the events stay as they are, but their personal data can no longer be decrypted.
//!
//! 1. [`keys`] reads and creates the records with the keys.
//! 2. [`blind_index`] hashes values, so that a view can find an encrypted value.
//! 3. [`ids`] finds the id under which a tenant's person is stored.
//! 4. [`shared`] finds the people whom tenants share since an earlier release.

mod blind_index;
mod ids;
pub(crate) mod keys;
pub(crate) mod shared;

use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::{
    Context, CurrentCall, Fault, FaultCode, Format, Person, Personal, StreamKey, Wire,
    is_of_blind_index, person_id, person_record, split_shard_mark,
};

pub use self::blind_index::BlindIndex;
use self::keys::{RecordedPerson, person_erased};
use crate::base::late::Late;
use crate::base::tenant_rules::TenantScope;
use crate::command::{Commands, Running};

/// Decrypts personal data, and erases people.
///
/// A service gets this handle from [`Wiring::people`](crate::Wiring::people), and other code from
/// [`Node::people`](crate::Node::people).
///
/// # Example
/// ```
/// use catga::admin::People;
/// use catga::{Fault, Personal};
///
/// async fn greeting(people: &People, name: &Personal<String>) -> Result<String, Fault> {
///     Ok(match people.decrypt(name).await? {
///         Some(name) => format!("Dear {name}"),
///         None => "Dear customer".to_owned(),
///     })
/// }
///
/// async fn erase_customer(people: &People, customer: u64) -> Result<(), Fault> {
///     people.erase(&("customer", customer), "letter of 3 May").await
/// }
/// ```
#[derive(Clone)]
pub struct People(pub(crate) Late<dyn Running>);

impl People {
    /// Decrypts `data`. Returns `None` if its person was erased.
    ///
    /// # Errors
    /// When this node lacks a root key, the data cannot be decoded, or the data was encrypted by another shard and that
    /// shard is down.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub async fn decrypt<T: Wire, F: Format>(
        &self,
        data: &Personal<T, F>,
    ) -> Result<Option<T>, Fault> {
        let person =
            person(self.0.get()?.commands(), data.stored_person(), data.encrypted()).await?;
        person.map(|person| person.decrypt(data)).transpose()
    }

    /// Erases the person `id` of the current tenant: a node that has applied the erasure can no longer decrypt the
    /// person's data. The `reason` is recorded with the event `catga.person.erased`.
    ///
    /// Erasing a person twice has no further effect. On a shard, it erases the person on all shards.
    ///
    /// Ids with the same text are one person: `("customer", 17)` is `customer/17`, where a part has `%2F` for `/` and
    /// `%25` for `%`. Recorded data keeps its id, so after a change of ids, erase both the former id and the new one.
    ///
    /// # Errors
    /// [`InvalidMessage`](FaultCode::InvalidMessage) if there is no data of such a person, or if the call has no tenant
    /// and a tenant has such a person. [`WrongState`](FaultCode::WrongState) if tenants share the person since an
    /// earlier release. Another fault if the erasure was not recorded, or not on every shard. In that case, call
    /// `erase` again.
    ///
    /// # Cancel safety
    /// After dropping the future, the person may or may not be erased.
    pub async fn erase(&self, id: &(impl StreamKey + ?Sized), reason: &str) -> Result<(), Fault> {
        let id = person_id(id);
        erase(self.0.get()?.commands(), &id, &TenantScope::current(), reason).await
    }
}

catga_vocabulary::format_by!(Debug for People, |_, f| f.write_str("People"));

/// Lets a shard ask the other shards about a person. Each shard keeps its own key for a person.
pub(crate) trait AllShards: std::fmt::Debug + Send + Sync {
    /// The number of this shard.
    fn own(&self) -> u16;

    /// Asks the shard that has encrypted `value` for its key of the person `id`; `None` if the person was erased.
    fn key_for<'a>(&'a self, id: &'a str, value: &'a [u8]) -> Asked<'a, Option<Bytes>>;

    /// True if any shard has a record of the person `id` within `scope`. If `erasure` is `Some(reason)`, each shard
    /// first erases the person with that reason.
    fn ask_all<'a>(
        &'a self,
        id: &'a str,
        scope: &TenantScope,
        erasure: Option<&'a str>,
    ) -> Asked<'a, bool>;
}

/// The pending answer of one or all shards.
pub(crate) type Asked<'a, T> = BoxFuture<'a, Result<T, Fault>>;

/// Erases the person `id` in this journal, or on all shards if the application has shards.
pub(crate) async fn erase(
    commands: &Commands,
    id: &str,
    scope: &TenantScope,
    reason: &str,
) -> Result<(), Fault> {
    if is_of_blind_index(id) {
        let message = format!("`{id}` is the key of a blind index, and no person");
        return Err(Fault::invalid(message).of_call());
    }

    // Catch up first, so that a person who was just added through another node is found.
    commands.node.current_journal().await?;
    if !is_recorded(commands, id, scope).await? {
        // A tenant that has shared the person of another has none of its own.
        check_unshared(commands, id, scope).await?;
        return Err(unknown_person(&person_record(id).key()));
    }

    let Some(shards) = commands.people.shards.get() else {
        return erase_here(commands, id, scope, reason).await;
    };
    // No shard erases if one would refuse. A shard that is down does not hold up the others.
    let no_erasure = None;
    if scope.tenant().is_some()
        && let Err(fault) = shards.ask_all(id, scope, no_erasure).await
        && fault.code() == FaultCode::WrongState
    {
        return Err(fault);
    }
    shards.ask_all(id, scope, Some(reason)).await.map(drop)
}

/// True if this journal or any shard has a record of the person `id` within `scope`. An erased person still has a
/// record.
pub(crate) async fn is_recorded(
    commands: &Commands,
    id: &str,
    scope: &TenantScope,
) -> Result<bool, Fault> {
    let stored = commands.streams.person_to_erase(id, scope).await?;
    match (commands.people.recorded_person(&stored).await?, commands.people.shards.get()) {
        (RecordedPerson::Unknown, Some(shards)) => {
            let no_erasure = None;
            shards.ask_all(id, scope, no_erasure).await
        }
        (recorded, _) => Ok(!matches!(recorded, RecordedPerson::Unknown)),
    }
}

/// Erases the person `id` within `scope`, in this journal only.
pub(crate) async fn erase_here(
    commands: &Commands,
    id: &str,
    scope: &TenantScope,
    reason: &str,
) -> Result<(), Fault> {
    check_unshared(commands, id, scope).await?;
    let stored = commands.streams.person_to_erase(id, scope).await?;
    erase_stored(commands, &stored, reason).await
}

/// Refuses the erasure by a tenant that shares the person. It would destroy the data of the other tenants, or else
/// leave the tenant's own readable.
pub(crate) async fn check_unshared(
    commands: &Commands,
    id: &str,
    scope: &TenantScope,
) -> Result<(), Fault> {
    if let Some(tenant) = scope.tenant()
        && commands.streams.tenants_sharing(id).await?.contains(tenant)
    {
        return Err(shared::shared_person(id));
    }
    Ok(())
}

/// Erases the person with the stored `id` in this journal only. A person who has no record here is recorded as erased
/// too, and so never gets a key in this journal.
pub(crate) async fn erase_stored(commands: &Commands, id: &str, reason: &str) -> Result<(), Fault> {
    if let RecordedPerson::Erased = commands.people.recorded_person(id).await? {
        return Ok(());
    }

    // Subscribers get the event in the tenant of the person, whoever has asked for the erasure.
    let tenant = commands.streams.tenant_of_person(id).await?;
    let (event, records) = person_erased(id, tenant.as_deref(), reason.trim());
    let mut context = Context::current();
    if tenant.is_some() && commands.node.has_tenants() {
        context.tenant = tenant;
    }
    CurrentCall::of(&context).scope(commands.append_with_records(event, records)).await?;
    tracing::info!(person = id, "erased the data of a person");
    Ok(())
}

/// Returns the person `id` with the key that decrypts `value`; `None` if the person was erased.
pub(crate) async fn person(
    commands: &Commands,
    id: &str,
    value: &[u8],
) -> Result<Option<Person>, Fault> {
    let unread = commands.releases.catalog.unread_fields().await?;
    let with_key = |key| {
        let cipher = Arc::clone(commands.people.person_cipher()?);
        let (shard, _ciphertext) = split_shard_mark(value);
        Ok::<_, Fault>(Person::new(id.into(), key, cipher).on_shard(shard).guarding(unread.clone()))
    };

    let mut recorded = commands.people.recorded_person(id).await?;
    if let Some(shards) = commands.people.shards.get() {
        match &recorded {
            RecordedPerson::Erased => {}
            // Use this shard's key if it decrypts the value. The value's shard mark (a prefix with the number of the
            // shard that encrypted it) is not enough to decide this: a value from before the application had shards has
            // no mark.
            RecordedPerson::Known { key, .. }
                if with_key(key.clone())?.decrypt_bytes(value).is_ok() => {}
            // Another shard has encrypted the value.
            _ => return shards.key_for(id, value).await?.map(with_key).transpose(),
        }
    } else if matches!(recorded, RecordedPerson::Unknown) {
        // This node may lag behind the effect that has recorded the key. Catch up, and read the record again.
        commands.node.confirmed_head(commands.node.limits.visible_wait).await?;
        recorded = commands.people.recorded_person(id).await?;
    }

    let key = match recorded {
        RecordedPerson::Known { key, .. } => key,
        RecordedPerson::Erased => return Ok(None),
        RecordedPerson::Unknown => {
            let message = format!(
                "the key of person `{id}` was never recorded: the command or delivery that encrypted the data \
                 did not count"
            );
            return Err(Fault::new(FaultCode::Unreadable, message));
        }
    };
    with_key(key).map(Some)
}

/// The fault for a request about a person who was never recorded.
pub(crate) fn unknown_person(id: &str) -> Fault {
    Fault::invalid(format!("there is no data of a person `{id}`")).of_call()
}
