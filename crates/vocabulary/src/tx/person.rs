use std::sync::Arc;

use crate::{
    Condition, Fault, Offset, Person, StreamKey, Tx, blind_index_id, is_of_blind_index, person_id,
    person_record,
};

/// A person whose data a transaction encrypts.
#[derive(Clone, Debug)]
pub struct StagedPerson {
    /// The person.
    pub person: Person,
    /// The offset at which the key was recorded; none for a new key, which must be recorded with the effect.
    pub recorded: Option<Offset>,
}

impl Tx {
    /// Returns the person `id`, to encrypt data that can be erased later.
    ///
    /// ```
    /// # use catga_vocabulary::{Fault, Format, Personal, Tx};
    /// # async fn demo<F: Format>(tx: &mut Tx) -> Result<(), Fault> {
    /// let customer = tx.person("customer-17").await?;
    /// let name: Personal<String, F> = customer.encrypt(&"Ann".to_owned())?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Within a tenant, ids with the same text are one person. So a number needs its kind, as in `("customer", 17)`.
    ///
    /// The id is stored unencrypted for ever, so it must reveal nothing about the person. A person's key is recorded
    /// in the same effect as the first data. The effect conflicts if the person is erased before it is applied.
    ///
    /// # Errors
    /// [`PersonErased`](crate::FaultCode::PersonErased) once the person was erased. A subscriber should handle it,
    /// since it gets the events of erased people too. Also when the id is empty or a bare number, or the node has no
    /// root keys. In a program with tenants, `denied` if the transaction acts for none.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn person(&mut self, id: &(impl StreamKey + Sync + ?Sized)) -> Result<Person, Fault> {
        let id = person_id(id);
        if id.parse::<i128>().is_ok() {
            return Err(Fault::invalid(format!(
                "the id `{id}` of a person has no kind, so a customer and an employee could share it; write \
                 `(\"customer\", id)`, or `tx.numbered_person(id)` if people are already stored under numbers"
            )));
        }
        self.checked_person(id).await
    }

    /// As [`person`](Self::person), where `id` may be a bare number. That is right only if all people of the program
    /// take their numbers from one sequence.
    ///
    /// # Errors
    /// As [`person`](Self::person).
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn numbered_person(
        &mut self,
        id: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Person, Fault> {
        self.checked_person(person_id(id)).await
    }

    async fn checked_person(&mut self, id: Arc<str>) -> Result<Person, Fault> {
        if id.is_empty() {
            return Err(Fault::invalid("the id of a person is empty"));
        }
        if is_of_blind_index(&id) {
            return Err(Fault::invalid(format!("the id `{id}` of a person is reserved")));
        }
        self.staged_person(id).await
    }

    /// The key of the blind index `name`; called by the runtime.
    #[doc(hidden)]
    pub async fn blind_index_key(&mut self, name: &str) -> Result<Person, Fault> {
        self.staged_person(blind_index_id(name)).await
    }

    async fn staged_person(&mut self, id: Arc<str>) -> Result<Person, Fault> {
        let known = self.shared.staged().person_indexes.get(&id).copied();
        if let Some(index) = known {
            return Ok(self.shared.staged().people[index].person.clone());
        }
        let found = self.shared.source.person(&id, self.context().tenant.as_deref()).await?;
        let person = found.person.clone();
        let mut staged = self.shared.staged();
        let key = person_record(person.stored_id());
        staged.conditions.push(Condition::RecordAt { key, offset: found.recorded });
        *staged.person_indexes.entry(&id) = staged.people.len();
        staged.people.push(found);
        Ok(person)
    }
}
