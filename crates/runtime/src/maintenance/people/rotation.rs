//! Encrypts the stored keys of all people with the current root key, so that a former root key can be retired.
//!
//! Each person's data is encrypted with that person's key, which the journal stores encrypted with a *root key*. A
//! rotation changes only this outer encryption. The person's key stays the same, so no event has to be rewritten. An
//! interrupted rotation can be repeated: it skips the keys that already use the current root key.
//!
//! The dead letter of an inbox has a key of its own, and may have the data of any person. A new root key for it would
//! keep that data beyond an erasure. So after an erasure, the rotation fails until the dead letter is settled.

use catga_engine::Verdict;
use catga_host::BoxFuture;
use catga_journal::Filter;
use catga_vocabulary::{Fault, FaultCode, Offset, RecordedEvent, person_record};

use super::root_key_check::CHECK_PERSON;
use crate::base::error_texts::ANY_PERSON;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::people::keys::{
    ADDED, FAILED_MESSAGE_PREFIX, OF_ERASED_SUFFIX, RecordedPerson, key_record, person_of,
};
use crate::maintenance::own_effect;
use crate::subscribers::bridges::inbox::failed_message::FailedMessage;
use crate::subscribers::cursors::cursor::EventPosition;

/// Selects the events that have added a person. The rotation finds all people by these events.
const PEOPLE_ADDED: Filter = Filter::Names(&[ADDED]);

/// The most keys that one effect writes.
const BATCH: usize = 500;

/// The most attempts for one batch. An attempt fails if another effect has changed one of its keys meanwhile.
const ATTEMPTS_MAX: usize = 32;

/// The most dead letters that an error names.
const NAMED_MAX: usize = 10;

/// Encrypts the keys of all people with the current root key, and returns the number of keys that have changed.
///
/// # Errors
/// When this node is not the leader, a key cannot be decrypted or written, or a dead letter would outlast an
/// erasure.
pub(crate) fn rotate_keys(commands: &Commands) -> BoxFuture<'_, Result<u64, Fault>> {
    Box::pin(async move {
        let node = &commands.node;
        if !node.runs_here() {
            let leader = node.journal.leadership().leader;
            let leader = leader.map_or("another node".to_owned(), |leader| format!("`{leader}`"));
            let message =
                format!("the keys are rewritten on the leader: send the request to {leader}");
            return Err(Fault::new(FaultCode::NotLeader, message));
        }
        // Catch up first, so that this node knows all people who were added before the request.
        node.confirmed_head(node.limits.deadline).await?;

        let mut after = Offset::ZERO;
        let mut changed = 0;
        let mut dead_letters = Vec::new();
        while after < node.journal.applied().get() {
            let page = node.journal.page(after, &PEOPLE_ADDED, BATCH).await?;
            let mut ids = Vec::new();
            for added in &page.events {
                let Some(id) = person_of(added).filter(|id| *id != CHECK_PERSON) else { continue };
                match outlasting_dead_letter(commands, id, added).await? {
                    Some(dead_letter) => dead_letters.push(dead_letter),
                    None => ids.push(id),
                }
            }
            // A page may have more than `BATCH` events, since it never splits an effect.
            for batch in ids.chunks(BATCH) {
                changed += rotate_batch(commands, batch).await?;
            }
            after = page.upto;
        }

        if !dead_letters.is_empty() {
            let count = dead_letters.len();
            dead_letters.truncate(NAMED_MAX);
            let message = format!(
                "dead letters of inboxes may have the data of an erased person, so they keep the former root key. \
                 Retry or discard them ({count} in all), and rotate again: {}",
                dead_letters.join(", ")
            );
            return Err(Fault::new(FaultCode::WrongState, message));
        }

        // Rotate the key of `CHECK_PERSON` last. A node can start only if it can decrypt that key. So after an
        // interrupted rotation, no node starts without the former root key, which still encrypts some people's keys.
        if commands.people.person_cipher().is_ok() {
            changed += rotate_batch(commands, &[CHECK_PERSON]).await?;
        }
        Ok(changed)
    })
}

/// Names the dead letter that the key `id` encrypts, if a new root key would keep it beyond an erasure. `added` is the
/// event that has added the key.
async fn outlasting_dead_letter(
    commands: &Commands,
    id: &str,
    added: &RecordedEvent,
) -> Result<Option<String>, Fault> {
    if !id.starts_with(FAILED_MESSAGE_PREFIX) {
        return Ok(None);
    }
    let RecordedPerson::Known { key, recorded } = commands.people.recorded_person(id).await? else {
        return Ok(None);
    };
    let journal = &*commands.node.journal;
    let last_erasure = journal.record(&person_record(ANY_PERSON)).await?;
    let has_later_erasure = last_erasure.is_some_and(|erasure| recorded < erasure.offset);
    let is_current = commands.people.person_cipher()?.rotate_key(id, &key) == Ok(None);
    if is_current || !(has_later_erasure || id.ends_with(OF_ERASED_SUFFIX)) {
        return Ok(None);
    }

    // The failed message is the first event of that effect. If it was too large to keep, the key encrypts nothing.
    let position = EventPosition { offset: added.meta.position.offset, index: 0 };
    let Some(event) = position.read(journal).await? else { return Ok(None) };
    let failed = FailedMessage::decode(event.schema, &event.payload);
    let has_body = failed.is_ok_and(|failed| failed.person.is_some());
    Ok(has_body.then(|| format!("{} of `{}`", event.meta.position, event.meta.stream.key())))
}

/// Rotates the keys of the people `ids` in one effect, and returns the number of keys that have changed.
async fn rotate_batch(commands: &Commands, ids: &[&str]) -> Result<u64, Fault> {
    let cipher = commands.people.person_cipher()?;
    for _ in 0..ATTEMPTS_MAX {
        let mut writes = Writes::default();
        for id in ids {
            let person = commands.people.recorded_person(id).await?;
            // An erased person has no key.
            let RecordedPerson::Known { key, recorded } = person else { continue };
            let rotated = cipher.rotate_key(id, &key).map_err(|error| {
                let message = format!("cannot read the key of person `{id}`: {error}");
                Fault::new(FaultCode::Unreadable, message)
            })?;
            // `rotated` is `None` if the key already uses the current root key.
            if let Some(rotated) = rotated {
                writes.records.push(key_record(id, rotated));
                // Without this condition, the write could bring back the key of a person who is erased meanwhile.
                writes.require(person_record(id), Some(recorded));
            }
        }
        let changed = writes.records.len() as u64;
        if changed == 0 {
            return Ok(0);
        }

        match own_effect::commit(commands, writes, None).await? {
            // The next attempt must see the effect that has caused the conflict.
            Verdict::Conflict { at, .. } => {
                commands.node.wait_applied(at).await;
            }
            Verdict::Counted { offset } => {
                commands.node.wait_applied(offset).await;
                return Ok(changed);
            }
            verdict => {
                let message = format!("the keys of people were not recorded: {verdict:?}");
                return Err(Fault::internal(message));
            }
        }
    }
    Err(Fault::new(FaultCode::Contention, "other commands change the same people: try again"))
}
