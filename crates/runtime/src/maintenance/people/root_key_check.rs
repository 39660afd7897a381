use std::sync::Arc;

use catga_core::{Fault, FaultCode, Person, StagedPerson};

use crate::command::Commands;
use crate::command::people::keys::{RecordedPerson, people_added};

const LOG_TARGET: &str = "catga_runtime::upkeep::people::root_key_check";

/// A reserved person id. Each node verifies its root keys against the key in this record.
pub(super) const CHECK: &str = "";

/// Checks that this node can decrypt the data of other nodes, before it encrypts anything.
///
/// # Errors
/// When the program has root keys, and they do not match the journal's.
pub(crate) async fn check_root_keys(commands: &Commands) -> Result<(), Fault> {
    let Ok(cipher) = commands.people.person_cipher() else { return Ok(()) };
    let invalid = |error| {
        let message =
            format!("the root keys for personal data are not those of this service: {error}");
        Fault::new(FaultCode::Unreadable, message)
    };
    if matches!(commands.people.recorded_person(CHECK).await?, RecordedPerson::Unknown) {
        let key = cipher.create_key(CHECK).map_err(invalid)?;
        let person = Person::new(Arc::from(CHECK), key, cipher.clone());
        let (events, records) = people_added(&[StagedPerson { person, recorded: None }]);
        for event in events {
            if let Err(fault) = commands.append_with_records(event, records.clone()).await {
                // The next start tries again.
                tracing::warn!(target: LOG_TARGET, %fault, "cannot record a key that checks the root keys of other nodes");
                return Ok(());
            }
        }
    }
    // Another node may have recorded a key at the same time.
    if let RecordedPerson::Known { key, .. } = commands.people.recorded_person(CHECK).await? {
        cipher.rotate_key(CHECK, &key).map_err(invalid)?;
    }
    Ok(())
}
