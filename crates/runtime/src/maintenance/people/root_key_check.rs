//! Checks that a starting node has the same root keys as the journal. A *root key* is supplied by the program, and
//! encrypts the per-person keys that in turn encrypt personal data.
//!
//! A node with a wrong root key could not read existing personal data, and would write data that no other node can
//! read. So the first node records a key for a dummy person with a reserved id, encrypted with the node's root key.
//! Each node that starts must be able to decrypt that key.

use std::sync::Arc;

use catga_vocabulary::{Fault, FaultCode, Person, StagedPerson};

use crate::command::Commands;
use crate::command::people::keys::{RecordedPerson, people_added};

/// The id of the dummy person. Each node checks its root keys by decrypting this person's key.
pub(super) const CHECK_PERSON: &str = "";

/// Checks that this node can decrypt the data of other nodes. Call this before the node encrypts anything.
///
/// # Errors
/// When the program has root keys, and they do not match the journal's.
pub(crate) async fn check_root_keys(commands: &Commands) -> Result<(), Fault> {
    // A program without root keys has nothing to check.
    let Ok(cipher) = commands.people.person_cipher() else { return Ok(()) };
    let wrong_keys = |error| {
        let message =
            format!("the root keys for personal data are not those of this service: {error}");
        Fault::new(FaultCode::Unreadable, message)
    };

    if matches!(commands.people.recorded_person(CHECK_PERSON).await?, RecordedPerson::Unknown) {
        let key = cipher.create_key(CHECK_PERSON).map_err(wrong_keys)?;
        let person = Person::new(Arc::from(CHECK_PERSON), key, cipher.clone());
        let (events, records) = people_added(&[StagedPerson { person, recorded: None }]);
        for event in events {
            if let Err(fault) = commands.append_with_records(event, records.clone()).await {
                // This failure does not show that the root keys are wrong, so the node starts. The next start tries
                // again.
                tracing::warn!(%fault, "cannot record a key that checks the root keys of other nodes");
                return Ok(());
            }
        }
    }

    // The key is read back even if this node has just written one, since another node may have recorded its own key at
    // the same time.
    let recorded = commands.people.recorded_person(CHECK_PERSON).await?;
    if let RecordedPerson::Known { key, .. } = recorded {
        // `rotate_key` serves only as a test: it fails if none of this node's root keys decrypts the key. Its result is
        // dropped, so nothing is rotated.
        cipher.rotate_key(CHECK_PERSON, &key).map_err(wrong_keys)?;
    }
    Ok(())
}
