use catga_core::{Fault, FaultCode, Offset, person_record};
use catga_engine::Verdict;
use catga_host::BoxFuture;
use catga_journal::Filter;

use super::root_key_check::CHECK;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::people::keys::{ADDED, RecordedPerson, key_record, person_of};
use crate::maintenance::own_effect;

const PEOPLE: Filter = Filter::Names(&[ADDED]);

/// The most keys that one effect writes.
const BATCH: usize = 500;

/// How often a batch is read again after another effect has changed one of its keys.
const RERUNS: usize = 32;

/// Re-encrypts the keys of all people with the current root key, and returns how many changed.
pub(crate) fn rotate_keys(commands: &Commands) -> BoxFuture<'_, Result<u64, Fault>> {
    Box::pin(async move {
        if !commands.node.runs_here() {
            let leader = commands.node.journal.leadership().leader;
            let leader = leader.map_or("another node".to_owned(), |leader| format!("`{leader}`"));
            let message =
                format!("the keys are rewritten on the leader: send the request to {leader}");
            return Err(Fault::new(FaultCode::NotLeader, message));
        }
        commands.node.confirmed_head(commands.node.limits.deadline).await?;
        let mut after = Offset::ZERO;
        let mut count = 0;
        while after < commands.node.journal.applied().get() {
            let page = commands.node.journal.page(after, &PEOPLE, BATCH).await?;
            let people: Vec<_> =
                page.events.iter().filter_map(person_of).filter(|it| *it != CHECK).collect();
            for people in people.chunks(BATCH) {
                count += rotate(commands, people).await?;
            }
            after = page.upto;
        }
        // Last, so that no node starts without the former root key after an interrupted rotation.
        if commands.people.person_cipher().is_ok() {
            count += rotate(commands, &[CHECK]).await?;
        }
        Ok(count)
    })
}

async fn rotate(commands: &Commands, people: &[&str]) -> Result<u64, Fault> {
    let cipher = commands.people.person_cipher()?;
    for _ in 0..RERUNS {
        let mut writes = Writes::default();
        for id in people {
            let RecordedPerson::Known { key, recorded } =
                commands.people.recorded_person(id).await?
            else {
                continue;
            };
            let rotated = cipher.rotate_key(id, &key).map_err(|error| {
                let message = format!("cannot read the key of person `{id}`: {error}");
                Fault::new(FaultCode::Unreadable, message)
            })?;
            if let Some(key) = rotated {
                writes.records.push(key_record(id, key));
                // An erasure in between must win.
                writes.require(person_record(id), Some(recorded));
            }
        }
        let count = writes.records.len() as u64;
        if count == 0 {
            return Ok(0);
        }
        match own_effect::commit(commands, writes, None).await? {
            Verdict::Conflict { at, .. } => {
                commands.node.wait_applied(at).await;
            }
            Verdict::Counted { offset } => {
                commands.node.wait_applied(offset).await;
                return Ok(count);
            }
            verdict => {
                let message = format!("the keys of people were not recorded: {verdict:?}");
                return Err(Fault::internal(message));
            }
        }
    }
    Err(Fault::new(FaultCode::Contention, "other commands change the same people: try again"))
}
