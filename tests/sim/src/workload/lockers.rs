//! Lockers, for which both tenants send the same commands at the same time: with equal numbers, idempotency keys, keys
//! of sagas and names of jobs. Each answer names the tenant whose handler has made it.

use std::time::Duration;

use catga::FaultCode;
use catga::prelude::*;

use crate::cluster::Endpoints;

const DEADLINE: Duration = Duration::from_secs(1);

/// Long enough that the reminders of both tenants usually wait at the same time.
const REMINDER_DELAY: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    /// Begins the stream of the locker, which only one tenant can.
    Rent,
    /// The step of the saga. It sends the named job that reminds.
    Book,
    Remind,
}

#[derive(Clone, Copy, Command, Serialize, Deserialize)]
#[command(name = "locker.use", reply = String)]
struct UseLocker {
    number: u64,
    action: Action,
}

/// The saga.
#[derive(Clone, Copy, Command, Serialize, Deserialize)]
#[command(name = "locker.visit", reply = String)]
struct Visit {
    number: u64,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "locker.used", stream = Locker, key = locker)]
pub(crate) struct Used {
    locker: String,
    pub(crate) tenant: String,
    pub(crate) number: u64,
    pub(crate) action: Action,
}

#[derive(Clone, Default)]
pub(crate) struct Locker;

#[aggregate(name = "locker")]
impl Locker {
    fn used(&mut self, _event: &Used) {}
}

pub(super) struct Lockers;

#[service]
impl Lockers {
    async fn visit(&self, cmd: Visit, saga: &Saga) -> Answer<String> {
        saga.send(UseLocker { number: cmd.number, action: Action::Book }).await
    }

    async fn use_locker(&self, cmd: UseLocker, tx: &mut Tx) -> Answer<String> {
        let UseLocker { number, action } = cmd;
        let tenant = tx.context().tenant.as_deref().unwrap_or_default().to_owned();
        let locker = match action {
            Action::Rent => number.to_string(),
            Action::Book | Action::Remind => format!("{number} of {tenant}"),
        };
        // It does not load the stream, since the accounts cover the check of loads.
        tx.append(Used { locker, tenant: tenant.clone(), number, action });
        if action == Action::Book {
            let remind = UseLocker { number, action: Action::Remind };
            tx.send(remind).after(REMINDER_DELAY).named(&("remind", number));
        }
        Ok(tenant)
    }
}

/// Rents the locker `number`. Returns the reply, or `None` if that is denied.
pub(crate) async fn rent(
    number: u64,
    tenant: &'static str,
    nodes: Endpoints<'_>,
) -> Option<String> {
    let attempt = move |node: Node, _| async move {
        let rent = UseLocker { number, action: Action::Rent };
        let mut call = node.send(rent).key(number.to_string()).deadline(DEADLINE);
        call.context_mut().tenant = Some(tenant.into());
        match call.await.map_err(Failure::into_fault) {
            Ok(reply) => Some(Some(reply)),
            Err(fault) => (fault.code() == FaultCode::Denied).then_some(None),
        }
    };
    nodes.retry(attempt).await
}

/// Begins or joins the saga with the key `number`, and returns its reply.
pub(crate) async fn visit(number: u64, tenant: &'static str, nodes: Endpoints<'_>) -> String {
    let attempt = move |node: Node, _| async move {
        let mut call = node.send(Visit { number }).key(number.to_string()).deadline(DEADLINE);
        call.context_mut().tenant = Some(tenant.into());
        call.await.ok()
    };
    nodes.retry(attempt).await
}
