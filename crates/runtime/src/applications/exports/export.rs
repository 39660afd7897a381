//! Defines [`Export`], by which a program declares what other applications may use, and checks that declaration.

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_calls::{CallTransport, check_application, check_message};
use catga_vocabulary::{DeclaredContract, Request, RequestVisitor};

use super::exported::ExportedMessage;
use crate::applications::copies::event_type::EventTypes;
use crate::{EventSet, Shards, StartFault};

/// The commands, queries and events that some other applications may use.
///
/// Each caller of an export may use everything in that export, for all tenants. To give two callers different rights,
/// declare an export for each.
///
/// The edge layers of this application run for each call, job and saga step, except for the jobs and steps of
/// its other shards.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::applications::{Export, MemoryCalls};
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "payment.charge")]
/// # struct Charge { cents: u64 }
///
/// contract! { pub PaymentsApi: Charge }
///
/// let calls = MemoryCalls::new().of("payments");
/// let export = Export::new().contract::<PaymentsApi>().trusted_caller("orders").over(calls);
/// let builder = Catga::builder().export(export);
/// ```
#[derive(Default)]
#[must_use = "an export has an effect once it is passed to `Builder::export`"]
pub struct Export {
    pub(crate) messages: Messages,
    pub(crate) events: EventTypes,
    /// The names of the calling applications. The value is true if the caller is trusted to name the user of a call.
    pub(crate) callers: BTreeMap<String, bool>,
    /// True if the callers may decrypt personal data and copy erasures.
    pub(super) has_people: bool,
    /// `None` if the export is served over HTTP.
    pub(crate) transport: Option<Arc<dyn CallTransport>>,
}

/// Collects the commands and queries of the exported contracts.
#[derive(Default)]
pub(crate) struct Messages(pub(crate) Vec<ExportedMessage>);

impl RequestVisitor for Messages {
    fn visit<M: Request>(&mut self) {
        self.0.push(ExportedMessage::of::<M>());
    }
}

impl Export {
    /// An export without messages and callers. `Routes::exports` serves it over HTTP, unless you give it a
    /// [transport](Self::over).
    pub fn new() -> Self {
        Self::default()
    }

    /// Exports the commands and queries of `C`.
    pub fn contract<C: DeclaredContract>(mut self) -> Self {
        C::visit(&mut self.messages);
        self
    }

    /// Exports the event types in the tuple `E`. Callers also learn when a stream of such events ends.
    ///
    /// A crate that both sides share needs no folds. This application can keep its own `#[aggregate]`, and use
    /// `tx.load` and `tx.append` with the shared event type. For `create`, `emit` or `end`, it keeps an event type of
    /// its own whose `stream` is that aggregate, and exports that. The importers' type then has the same name and
    /// fields.
    pub fn events<E: EventSet>(mut self) -> Self {
        E::visit(&mut self.events);
        self
    }

    /// Lets the callers decrypt personal data of this application, and learn which people this application erases.
    ///
    /// Without it, only other shards may send a message with a [`Personal`](catga_vocabulary::Personal), since a handler
    /// could decrypt the data of any person for its caller.
    pub fn people(mut self) -> Self {
        self.has_people = true;
        self
    }

    /// Admits the application `name`. Its calls run as the principal `app:NAME`, without a tenant.
    ///
    /// So that no user can pose as an application, a node with an import or an export refuses users whose id begins
    /// with `app:`.
    pub fn caller(mut self, name: impl Into<String>) -> Self {
        self.callers.insert(name.into(), false);
        self
    }

    /// Admits the application `name`, and lets it name the principal and the tenant of each call. The principal's
    /// grants (permissions) are never passed between applications.
    pub fn trusted_caller(mut self, name: impl Into<String>) -> Self {
        self.callers.insert(name.into(), true);
        self
    }

    /// Admits each of `shards` as a [trusted caller](Self::trusted_caller).
    pub fn trusted_shards(self, shards: &Shards) -> Self {
        shards.applications().iter().fold(self, Self::trusted_caller)
    }

    /// Serves the export on `transport`, and not over HTTP.
    ///
    /// Exports on one NATS account need clones of one `NatsCalls`, or they get each other's calls and deny them.
    ///
    /// On NATS, only one journal serves under a name. A node takes over once the other journal has been silent for a
    /// minute, or within seconds if that journal was in memory. Both serve for a moment if they start together, or
    /// while the NATS cluster is split. Replicas in memory all serve, if they export no events and no handler with a
    /// `Tx` or a `Saga`.
    ///
    /// That check does not work with NATS's `allow_responses`. Two callers with one name share their idempotency keys,
    /// so give each installation its own name.
    pub fn over(mut self, transport: impl CallTransport) -> Self {
        self.transport = Some(Arc::new(transport));
        self
    }

    /// Identifies how requests reach this export: the identity of its transport, or `None` for HTTP. If several exports
    /// have the same medium, only the caller's name tells which of them a request is for.
    pub(super) fn medium(&self) -> Option<String> {
        self.transport.as_ref().map(|transport| transport.identity())
    }

    /// Adds each mistake in this export to `faults`, including its conflicts with the `earlier` exports of the node.
    pub(crate) fn check(&self, earlier: &[Self], faults: &mut Vec<StartFault>) {
        let mut invalid = |why: String| faults.push(self.fault(why));
        if self.callers.is_empty() {
            invalid("it has no callers: add `.caller(…)` or `.trusted_caller(…)`".to_owned());
        }

        let callers = self.callers.keys().map(|name| check_application(name));
        let messages = self.messages.0.iter().map(|exported| check_message(exported.message.name));
        for why in callers.chain(messages).filter_map(Result::err) {
            invalid(why);
        }
        if let Some(transport) = &self.transport
            && let Err(why) = transport.check()
        {
            invalid(why);
        }

        // Exports on the same medium must not share a caller, since the caller's name selects the export.
        for other in earlier.iter().filter(|other| other.medium() == self.medium()) {
            for caller in self.callers.keys().filter(|caller| other.callers.contains_key(*caller)) {
                invalid(format!(
                    "`{caller}` is a caller of two exports; give it one export with all it needs"
                ));
            }
        }
    }

    /// The fault that fails the start. An export has no name, so the fault identifies the export by its callers.
    pub(crate) fn fault(&self, why: String) -> StartFault {
        let value = format!("to {:?}", self.callers.keys().collect::<Vec<_>>());
        StartFault::BadOption { option: "export", value, why }
    }
}

catga_vocabulary::debug_struct!(Export, |export| callers: export.callers, over: export.transport);
