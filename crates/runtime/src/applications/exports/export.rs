use std::sync::Arc;

use catga_calls::{CallTransport, check_application, check_message};
use catga_core::sorted::VecMap;
use catga_core::{DeclaredContract, Request, RequestVisitor};

use super::exported::ExportedMessage;
use crate::applications::copies::event_type::EventTypes;
use crate::{EventSet, Shards, StartFault};

/// The commands, queries and events that some other applications may use. Each of its callers gets all of it, for all
/// tenants, so an application has one export for each audience.
///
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
    /// Each with whether it may name the user.
    pub(crate) callers: VecMap<String, bool>,
    pub(super) has_people: bool,
    /// None if it is served over HTTP.
    pub(crate) transport: Option<Arc<dyn CallTransport>>,
}

#[derive(Default)]
pub(crate) struct Messages(pub(crate) Vec<ExportedMessage>);

impl RequestVisitor for Messages {
    fn visit<M: Request>(&mut self) {
        self.0.push(ExportedMessage::of::<M>());
    }
}

impl Export {
    /// An export without messages and callers. `Routes::exports` serves it, unless it gets a [transport](Self::over).
    pub fn new() -> Self {
        Self::default()
    }

    /// Exports the commands and queries of `C`.
    pub fn contract<C: DeclaredContract>(mut self) -> Self {
        C::visit(&mut self.messages);
        self
    }

    /// Exports the events of the tuple `E`, and the ends of their streams.
    pub fn events<E: EventSet>(mut self) -> Self {
        E::visit(&mut self.events);
        self
    }

    /// Lets the callers decrypt personal data of this application, and learn whom it erases.
    pub fn people(mut self) -> Self {
        self.has_people = true;
        self
    }

    /// Admits the application `name`. Its calls run as the principal `app:NAME`, without a tenant.
    pub fn caller(mut self, name: impl Into<String>) -> Self {
        self.callers.insert(name.into(), false);
        self
    }

    /// Admits the application `name`, and lets it name the principal and the tenant of each call. Grants never cross.
    pub fn trusted_caller(mut self, name: impl Into<String>) -> Self {
        self.callers.insert(name.into(), true);
        self
    }

    /// Admits each of `shards` as a [trusted caller](Self::trusted_caller).
    pub fn trusted_shards(self, shards: &Shards) -> Self {
        shards.applications().iter().fold(self, Self::trusted_caller)
    }

    /// Serves the export on `transport`, and not over HTTP.
    pub fn over(mut self, transport: impl CallTransport) -> Self {
        self.transport = Some(Arc::new(transport));
        self
    }

    /// Equal for the exports that get their requests together.
    pub(super) fn medium(&self) -> Option<String> {
        self.transport.as_ref().map(|it| it.identity())
    }

    /// Adds what is wrong with this export, alone or beside the `former` ones, to `faults`.
    pub(crate) fn check(&self, former: &[Self], faults: &mut Vec<StartFault>) {
        let mut invalid = |why: String| faults.push(self.fault(why));
        if self.callers.is_empty() {
            invalid("it has no callers: add `.caller(…)` or `.trusted_caller(…)`".to_owned());
        }
        let callers = self.callers.keys().map(|name| check_application(name));
        let messages = self.messages.0.iter().map(|it| check_message(it.message.name));
        let transport = self.transport.iter().map(|it| it.check());
        callers.chain(messages).chain(transport).filter_map(Result::err).for_each(&mut invalid);
        for other in former.iter().filter(|it| it.medium() == self.medium()) {
            for caller in self.callers.keys().filter(|it| other.callers.contains_key(*it)) {
                invalid(format!(
                    "`{caller}` is a caller of two exports; give it one export with all it needs"
                ));
            }
        }
    }

    pub(crate) fn fault(&self, why: String) -> StartFault {
        let value = format!("to {:?}", self.callers.keys().collect::<Vec<_>>());
        StartFault::BadOption { option: "export", value, why }
    }
}

catga_core::debug_struct!(Export, |it| callers: it.callers, over: it.transport);
