use std::collections::BTreeMap;

use catga_vocabulary::Position;

use crate::journal::Fingerprint;
use crate::{Action, History, Operation, Outcome};

/// A command: all attempts with one idempotency key, or a single attempt without a key.
#[derive(Clone, Debug)]
pub(crate) struct Command<'a> {
    /// In sending order.
    pub(crate) attempts: Vec<&'a Operation>,
}

/// Groups the attempts of a history by command.
pub(crate) fn commands(history: &History) -> Vec<Command<'_>> {
    let mut keyed = BTreeMap::<&str, Vec<&Operation>>::new();
    let mut commands = Vec::new();
    for operation in history.operations().filter(|operation| operation.is_command()) {
        match &operation.key {
            Some(key) => keyed.entry(key).or_default().push(operation),
            None => commands.push(Command { attempts: vec![operation] }),
        }
    }
    commands.extend(keyed.into_values().map(|attempts| Command { attempts }));
    for command in &mut commands {
        command.attempts.sort_by_key(|operation| operation.invoked);
    }
    commands
}

impl<'a> Command<'a> {
    pub(crate) fn first(&self) -> &'a Operation {
        self.attempts[0]
    }

    pub(crate) fn answered(&self) -> impl Iterator<Item = &'a Operation> {
        self.attempts.iter().copied().filter(|operation| operation.is_answered())
    }

    /// Returns the attempt that was answered first.
    pub(crate) fn answer(&self) -> Option<&'a Operation> {
        self.answered().min_by_key(|operation| operation.returned)
    }

    /// Returns the journal position that the first answer reported.
    pub(crate) fn position(&self) -> Option<Position> {
        self.answer()?.position
    }

    /// Returns true unless all attempts were reported as not executed.
    pub(crate) fn may_have_run(&self) -> bool {
        self.attempts.iter().any(|operation| operation.outcome != Outcome::NotExecuted)
    }

    /// Returns the earliest time at which the command may have taken effect.
    pub(crate) fn invoked(&self) -> u64 {
        let can = self.attempts.iter().filter(|it| it.outcome != Outcome::NotExecuted);
        can.map(|operation| operation.invoked).min().unwrap_or(self.first().invoked)
    }

    /// Returns the value that identifies the command in a journal.
    pub(crate) fn fingerprint(&self) -> Fingerprint<'a> {
        let first = self.first();
        match &first.action {
            Action::Cancel { reason, .. } => Fingerprint::Cancelled(reason),
            _ => Fingerprint::Created(&first.order),
        }
    }

    pub(crate) fn is_create(&self) -> bool {
        matches!(self.first().action, Action::Create { .. })
    }

    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.attempts.iter().map(|operation| operation.number).collect()
    }
}
