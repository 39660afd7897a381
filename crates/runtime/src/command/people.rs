//! The people whose data is encrypted: their keys in the journal, decryption and erasure.

mod blind_index;
pub(super) mod comparing_cipher;
pub(super) mod id_tenants;
pub(super) mod id_types;
pub(crate) mod keys;
pub(super) mod unknown_reads;

use std::sync::Arc;

use catga_core::{
    Fault, FaultCode, Format, Person, Personal, StreamKey, Wire, is_of_blind_index, person_id,
    person_record,
};

pub use self::blind_index::BlindIndex;
use self::keys::{RecordedPerson, person_erased};
use crate::base::late::Late;
use crate::command::{Commands, Running};

/// Decrypts personal data, and erases people.
///
/// A service gets it from [`Wiring::people`](crate::Wiring::people), other code from [`Node::people`](crate::Node::people).
#[derive(Clone)]
pub struct People(pub(crate) Late<dyn Running>);

impl People {
    /// Decrypts `data`; none once the person was erased.
    ///
    /// # Errors
    /// When this node lacks a root key, or the data cannot be decoded.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub async fn decrypt<T: Wire, F: Format>(
        &self,
        data: &Personal<T, F>,
    ) -> Result<Option<T>, Fault> {
        let person = person(self.0.get()?.commands(), data.stored_person()).await?;
        person.map(|person| person.decrypt(data)).transpose()
    }

    /// Erases the person `id`: a node that has applied the erasure can no longer decrypt the person's data. The
    /// `reason` is recorded with the event `catga.person.erased`.
    ///
    /// Erasing a person twice has no further effect.
    ///
    /// # Errors
    /// [`InvalidMessage`](FaultCode::InvalidMessage) if there is no data of such a person. A fault if the erasure was
    /// not recorded.
    ///
    /// # Cancel safety
    /// After dropping the future, the person may or may not be erased.
    pub async fn erase(&self, id: &(impl StreamKey + ?Sized), reason: &str) -> Result<(), Fault> {
        let id = person_id(id);
        erase(self.0.get()?.commands(), &id, reason).await
    }
}

catga_core::format_by!(Debug for People, |_, f| f.write_str("People"));

pub(crate) async fn erase(commands: &Commands, id: &str, reason: &str) -> Result<(), Fault> {
    if is_of_blind_index(id) {
        let message = format!("`{id}` is the key of a blind index, and no person");
        return Err(Fault::invalid(message).of_call());
    }
    commands.node.current_journal().await?;
    match commands.people.recorded_person(id).await? {
        RecordedPerson::Erased => return Ok(()),
        RecordedPerson::Unknown => return Err(no_data(&person_record(id).key())),
        RecordedPerson::Known { .. } => {}
    }
    if let Some(tenants) = &commands.people.id_tenants {
        tenants.note(&commands.node, &id.into()).await;
    }
    let (event, records) = person_erased(id, reason.trim());
    commands.append_with_records(event, records).await?;
    tracing::info!(person = id, "erased the data of a person");
    Ok(())
}

/// The person `id`; none if erased.
pub(crate) async fn person(commands: &Commands, id: &str) -> Result<Option<Person>, Fault> {
    let mut recorded = commands.people.recorded_person(id).await?;
    if matches!(recorded, RecordedPerson::Unknown) {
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
    let cipher = commands.people.person_cipher()?;
    Ok(Some(Person::new(Arc::from(id), key, cipher.clone())))
}

pub(crate) fn no_data(id: &str) -> Fault {
    Fault::invalid(format!("there is no data of a person `{id}`")).of_call()
}
