//! Checks of the result of the command under test.

mod answers;
mod conditions;
mod recorded;
mod sends;

use std::fmt;
use std::sync::Arc;

use catga_vocabulary::{Answer, Condition, DomainError, Failure, NewEvent, Staged};

use crate::given::Given;

/// The result of the command under test: its answer, the events that it recorded, and the conditions of its
/// transaction.
///
/// Each `then_…` method checks one thing and returns the result. If the check fails, it panics with the
/// expected and the actual value.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.deposited", stream = Account, key = account)]
/// # struct Deposited { account: u64, cents: u64 }
/// # #[derive(Clone, Default)]
/// # struct Account { cents: u64 }
/// # #[aggregate(name = "account")]
/// # impl Account { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "account.deposit", reply = u64)]
/// # struct Deposit { account: u64, cents: u64 }
/// # struct Bank;
/// # #[service]
/// # impl Bank {
/// #     async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<u64> {
/// #         let account = tx.open::<Account>(&cmd.account).await?;
/// #         Ok(account.emit(Deposited { account: cmd.account, cents: cmd.cents })?.cents)
/// #     }
/// # }
/// catga_testkit::given()
///     .when(&Bank, Deposit { account: 7, cents: 30 })
///     .then_reply(30)
///     .then_events([Deposited { account: 7, cents: 30 }])
///     .and()
///     .when(&Bank, Deposit { account: 7, cents: 5 })
///     .then_reply(35);
/// ```
#[derive(Debug)]
pub struct Then<R, E> {
    /// The name of the command or function under test, for panic messages.
    pub(crate) name: String,
    pub(crate) given: Given,
    pub(crate) answer: Answer<R, E>,
    pub(crate) staged: Staged,
    /// The tenant for which the handler has acted: the given one, or that of `tx.for_tenant`.
    pub(crate) tenant: Option<Arc<str>>,
}

impl<R, E> Then<R, E> {
    /// The answer.
    pub fn answer(&self) -> &Answer<R, E> {
        &self.answer
    }

    /// The events that were recorded, in order.
    pub fn events(&self) -> &[NewEvent] {
        &self.staged.events
    }

    /// The conditions of the effect.
    pub fn conditions(&self) -> &[Condition] {
        &self.staged.conditions
    }

    /// Returns a `Given` for the next command, with the given and the newly recorded events.
    ///
    /// Create the views of the service again, because existing views are not updated.
    pub fn and(self) -> Given {
        let Self { mut given, staged, tenant, .. } = self;
        for event in staged.events {
            given.past.record(event, given.now(), tenant.clone());
        }
        given
    }
}

impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Describes the answer, after the subject "it".
    fn answered(&self) -> String {
        match &self.answer {
            Ok(reply) => format!("replied {reply:?}"),
            Err(Failure::Domain(error)) => {
                format!("was rejected with {error:?} (`{}`: {error})", error.code())
            }
            Err(Failure::Fault(fault)) => format!("failed with the fault {fault}"),
        }
    }
}

/// A numbered list for a message.
fn numbered(items: impl Iterator<Item = String>) -> String {
    let lines: String =
        (1..).zip(items).map(|(number, item)| format!("    {number}. {item}\n")).collect();
    if lines.is_empty() { "    nothing\n".to_owned() } else { lines }
}
