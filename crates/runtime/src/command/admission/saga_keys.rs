//! Keeps a key from running twice after a release has changed a handler from `Tx` to `Saga`, or back.
//!
//! The engine has the keys of transactions, and the key of a saga is in the name of its stream. So each side looks at
//! the other. The first saga with a key leaves an empty record, `catga.agenda/keyed/COMMAND`. A transaction looks only
//! if that exists.

use std::sync::Arc;

use bytes::Bytes;
use catga_core::saga::CATEGORY;
use catga_core::sorted::VecMap;
use catga_core::{Condition, Fault, FaultCode, StreamName};
use catga_engine::{Effect, IdempotencyKey, Lookup};
use catga_journal::{Journal, RecordWatch};
use parking_lot::Mutex;

use super::call_context::{owner_and_command, scoped_key};
use crate::FindingCode;
use crate::base::context::{NodeContext, last_event};
use crate::command::commit::Writes;
use crate::command::handled;
use crate::command::sends::ids::{saga_parts, saga_stream};

/// The commands that are known to lack the record, each with a watch of it.
#[derive(Debug, Default)]
pub(crate) struct SagaKeys(Mutex<VecMap<String, Arc<RecordWatch>>>);

impl SagaKeys {
    /// False if no saga has a key of this command. It neither reads the journal nor allocates.
    pub(super) fn may_have(&self, key: &IdempotencyKey) -> bool {
        let ((_, command), mut watches) = (owner_and_command(key), self.0.lock());
        if watches.get(command).is_some_and(|it| it.take_lowest().is_none()) {
            return false;
        }
        watches.remove(command);
        true
    }

    /// Refuses a transaction whose key has begun a saga.
    pub(super) async fn admit_tx(
        &self,
        journal: &dyn Journal,
        key: &IdempotencyKey,
    ) -> Result<(), Fault> {
        let (_, command) = owner_and_command(key);
        let record = record_of(command);
        let watch = journal.watch_records(record.as_str());
        if journal.record(&record).await?.is_none() {
            self.0.lock().insert(command.to_owned(), watch);
            return Ok(());
        }
        for saga in sagas_of(key) {
            if last_event(journal, &saga).await?.is_some() {
                return Err(used_before(key, "Saga"));
            }
        }
        Ok(())
    }

    /// Makes the effect of a transaction fail if its key has begun a saga while the handler ran.
    pub(crate) fn guard(&self, key: &IdempotencyKey, effect: &mut Effect) {
        if self.may_have(key) {
            effect
                .conditions
                .extend(sagas_of(key).map(|stream| Condition::StreamAbsent { stream }));
        }
    }
}

/// Refuses a saga whose key a transaction has recorded. Returns writes for its first effect.
pub(crate) async fn admit_saga(
    journal: &dyn Journal,
    key: &IdempotencyKey,
) -> Result<Writes, Fault> {
    check_no_tx(journal, key)?;
    let record = record_of(owner_and_command(key).1);
    let mut writes = Writes::default();
    if journal.record(&record).await?.is_none() {
        writes.put(record, Bytes::new());
        writes.put(handled::key(owner_and_command(key).1), Bytes::new());
    }
    Ok(writes)
}

/// Repeats that check on the leader if `effect` begins a saga, since the follower may lag.
pub(crate) fn admit_forwarded(journal: &dyn Journal, effect: &Effect) -> Result<(), Fault> {
    effect.conditions.iter().try_for_each(|condition| {
        let Condition::StreamAbsent { stream } = condition else { return Ok(()) };
        let Some((CATEGORY, job)) = stream.as_str().split_once('/') else { return Ok(()) };
        let (command, key, owner) = saga_parts(job);
        check_no_tx(journal, &scoped_key(owner.as_deref(), &command, key))
    })
}

/// Reports a transaction that was being committed while the saga with its key began.
pub(crate) fn report_overlap(node: &NodeContext, key: &IdempotencyKey) {
    if check_no_tx(&*node.journal, key).is_err_and(|it| it.code() == FaultCode::WrongState) {
        let (_, command) = owner_and_command(key);
        let message = format!(
            "`{command}` and its retry have run at the same moment in two releases, with a `Tx` and with a `Saga`; \
             check their effects"
        );
        let finding = FindingCode::RetryRanTwice.finding(message).with("command", command);
        node.findings.warn(finding.with("other", command));
    }
}

fn check_no_tx(journal: &dyn Journal, key: &IdempotencyKey) -> Result<(), Fault> {
    match journal.lookup_key(key, 0)? {
        Lookup::New | Lookup::Expired => Ok(()),
        Lookup::Known { .. } | Lookup::PayloadMismatch => Err(used_before(key, "Tx")),
    }
}

fn record_of(command: &str) -> StreamName {
    StreamName::from_stored(["catga.agenda/keyed/", command].concat())
}

/// The streams of the sagas with `key`. Only sagas tell the empty principal from none.
fn sagas_of(key: &IdempotencyKey) -> impl Iterator<Item = StreamName> {
    let (owner, command) = owner_and_command(key);
    let key = key.key.as_str();
    let of_empty = owner.is_empty().then(|| StreamName::new(CATEGORY, &(command, key, "")));
    of_empty.into_iter().chain([saga_stream(command, key, Some(owner))])
}

fn used_before(key: &IdempotencyKey, scope: &str) -> Fault {
    let (_, command) = owner_and_command(key);
    let message = format!(
        "`{command}` has already run with this key, in a release whose handler takes a `{scope}`, and its answer is \
         not available here; check the state before you use a new key"
    );
    Fault::new(FaultCode::WrongState, message)
}
