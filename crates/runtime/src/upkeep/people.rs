mod erasures;
mod root_key_check;
mod rotation;
mod typed_id;

use std::fmt;
use std::sync::Arc;

use catga_core::{
    Decryption, Fault, FaultCode, Format, Person, Personal, StreamKey, Wire, person_id,
    person_record,
};

pub(crate) use self::erasures::{erase_again, with_erased};
pub(crate) use crate::base::error_texts::{ErrorTexts, ErrorWatch};
pub(crate) use self::root_key_check::check_root_keys;
use crate::command::commit::{RecordedPerson, person_erased};
use crate::node::{NodeInner, shutting_down};
use crate::{Node, NodeHandle};

/// Decrypts personal data, and erases people.
///
/// A service gets it from [`Wiring::people`](crate::Wiring::people), other code from [`Node::people`].
#[derive(Clone)]
pub struct People(NodeHandle);

impl People {
    pub(crate) fn wired(node: NodeHandle) -> Self {
        Self(node)
    }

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
        let person = self.0.get()?.0.person(data.stored_person()).await?;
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
        self.0.get()?.erase(&id, reason).await
    }
}

impl fmt::Debug for People {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("People")
    }
}

impl Node {
    /// Decrypts personal data, and erases people.
    pub fn people(&self) -> People {
        People(NodeHandle::of(self))
    }

    /// Erases the person whose id an operator has typed.
    #[doc(hidden)]
    pub async fn erase_person(&self, id: &str, reason: &str) -> Result<(), Fault> {
        self.erase(&typed_id::find(&self.0, id).await?, reason).await
    }

    async fn erase(&self, id: &str, reason: &str) -> Result<(), Fault> {
        let inner = &self.0;
        if !self.is_running() {
            return Err(shutting_down());
        }
        inner.confirmed_head(inner.limits.deadline).await?;
        match inner.committer.recorded_person(id).await? {
            RecordedPerson::Erased => return Ok(()),
            RecordedPerson::Unknown => return Err(no_data(&person_record(id).key())),
            RecordedPerson::Known { .. } => {}
        }
        let (event, record) = person_erased(id, reason.trim());
        inner.committer.append_with_records(event, vec![record]).await?;
        tracing::info!(person = id, "erased the data of a person");
        Ok(())
    }

    /// Loads the people that `decryption` lacks. Returns false if it lacks none.
    #[doc(hidden)]
    pub async fn load_people(&self, decryption: &mut Decryption) -> Result<bool, Fault> {
        let missing = decryption.missing();
        let is_needed = !missing.is_empty();
        for id in missing {
            let person = self.0.person(&id).await?;
            decryption.add(id, person);
        }
        Ok(is_needed)
    }
}

fn no_data(id: &str) -> Fault {
    Fault::invalid(format!("there is no data of a person `{id}`"))
}

impl NodeInner {
    /// The person `id`; none if erased.
    async fn person(&self, id: &str) -> Result<Option<Person>, Fault> {
        let mut recorded = self.committer.recorded_person(id).await?;
        if matches!(recorded, RecordedPerson::Unknown) {
            // This node may not have applied the effect that recorded the data yet.
            self.confirmed_head(self.limits.visible_wait).await?;
            recorded = self.committer.recorded_person(id).await?;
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
        let cipher = self.committer.person_cipher()?;
        Ok(Some(Person::new(Arc::from(id), key, cipher.clone())))
    }
}
