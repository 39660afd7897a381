//! The people whose data is encrypted: their keys in the journal, decryption and erasure.

mod blind_index;
pub(crate) mod comparing_cipher;
pub(crate) mod id_tenants;
pub(crate) mod id_types;
pub(crate) mod keys;
pub(super) mod unknown_reads;

use std::sync::Arc;

use bytes::Bytes;
use catga_core::{
    Fault, FaultCode, Format, Person, Personal, StreamKey, Wire, is_of_blind_index, person_id,
    person_record, split_shard_mark,
};
use catga_host::BoxFuture;

pub use self::blind_index::BlindIndex;
use self::keys::{RecordedPerson, person_erased};
use crate::base::late::Late;
use crate::command::{Commands, Running};

const LOG_TARGET: &str = "catga_runtime::command::people";

/// Decrypts personal data, and erases people.
///
/// A service gets it from [`Wiring::people`](crate::Wiring::people), other code from [`Node::people`](crate::Node::people).
#[derive(Clone)]
pub struct People(pub(crate) Late<dyn Running>);

impl People {
    /// Decrypts `data`; none once the person was erased.
    ///
    /// # Errors
    /// When this node lacks a root key, the data cannot be decoded, or the shard that has encrypted it is down.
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

    /// Erases the person `id`: a node that has applied the erasure can no longer decrypt the person's data. The
    /// `reason` is recorded with the event `catga.person.erased`.
    ///
    /// Erasing a person twice has no further effect. On a shard, it erases the person on all shards.
    ///
    /// # Errors
    /// [`InvalidMessage`](FaultCode::InvalidMessage) if there is no data of such a person. A fault if the erasure was
    /// not recorded, or not by each shard; repeat it then.
    ///
    /// # Cancel safety
    /// After dropping the future, the person may or may not be erased.
    pub async fn erase(&self, id: &(impl StreamKey + ?Sized), reason: &str) -> Result<(), Fault> {
        let id = person_id(id);
        erase(self.0.get()?.commands(), &id, reason).await
    }
}

catga_core::format_by!(Debug for People, |_, f| f.write_str("People"));

/// The people of all shards, as one of them reaches them.
pub(crate) trait AllShards: std::fmt::Debug + Send + Sync {
    fn own(&self) -> u16;
    /// The key that the shard of the encrypted `value` has for its person; none if erased.
    fn key_for<'a>(&'a self, id: &'a str, value: &'a [u8]) -> Asked<'a, Option<Bytes>>;
    /// True if any shard has a record of the person. With a reason, each shard erases the person first.
    fn ask_all<'a>(&'a self, id: &'a str, erasure: Option<&'a str>) -> Asked<'a, bool>;
}

pub(crate) type Asked<'a, T> = BoxFuture<'a, Result<T, Fault>>;

pub(crate) async fn erase(commands: &Commands, id: &str, reason: &str) -> Result<(), Fault> {
    if is_of_blind_index(id) {
        let message = format!("`{id}` is the key of a blind index, and no person");
        return Err(Fault::invalid(message).of_call());
    }
    commands.node.current_journal().await?;
    if !is_recorded(commands, id).await? {
        return Err(no_data(&person_record(id).key()));
    }
    match commands.people.shards.get() {
        Some(shards) => shards.ask_all(id, Some(reason)).await.map(drop),
        None => erase_here(commands, id, reason).await,
    }
}

/// True if this journal or any shard has the person `id`, even an erased one.
pub(crate) async fn is_recorded(commands: &Commands, id: &str) -> Result<bool, Fault> {
    match (commands.people.recorded_person(id).await?, commands.people.shards.get()) {
        (RecordedPerson::Unknown, Some(shards)) => shards.ask_all(id, None).await,
        (recorded, _) => Ok(!matches!(recorded, RecordedPerson::Unknown)),
    }
}

pub(crate) async fn erase_here(commands: &Commands, id: &str, reason: &str) -> Result<(), Fault> {
    if let RecordedPerson::Erased = commands.people.recorded_person(id).await? {
        return Ok(());
    }
    if let Some(tenants) = &commands.people.id_tenants {
        tenants.note(&commands.node, &id.into()).await;
    }
    let (event, records) = person_erased(id, reason.trim());
    commands.append_with_records(event, records).await?;
    tracing::info!(target: LOG_TARGET, person = id, "erased the data of a person");
    Ok(())
}

/// The person `id` who decrypts `value`; none if erased.
pub(crate) async fn person(
    commands: &Commands,
    id: &str,
    value: &[u8],
) -> Result<Option<Person>, Fault> {
    let with_key = |key| {
        let cipher = Arc::clone(commands.people.person_cipher()?);
        Ok::<_, Fault>(Person::new(id.into(), key, cipher).on_shard(split_shard_mark(value).0))
    };
    let mut recorded = commands.people.recorded_person(id).await?;
    if let Some(shards) = commands.people.shards.get() {
        match &recorded {
            RecordedPerson::Erased => {}
            // Not by its mark, which a value lacks if it is older than the shards.
            RecordedPerson::Known { key, .. }
                if with_key(key.clone())?.decrypt_bytes(value).is_ok() => {}
            _ => return shards.key_for(id, value).await?.map(with_key).transpose(),
        }
    } else if matches!(recorded, RecordedPerson::Unknown) {
        // This node may not have applied the effect that recorded the data yet.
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

pub(crate) fn no_data(id: &str) -> Fault {
    Fault::invalid(format!("there is no data of a person `{id}`")).of_call()
}
