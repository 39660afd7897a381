//! [`Module`], a named part of a program with its own services, subscribers, schedules and layers.
//!
//! A module is a second builder that begins with the layers of the main builder. Like any builder, it queues *steps*,
//! which add its services and subscribers to the node's `Assembly` later. When the module is complete, its steps and
//! schedules move to the main builder, and its layers do not. So a layer of a module applies only inside it.

use std::fmt;
use std::sync::Arc;

use catga_vocabulary::{Command, Contract, Identity, Layer, Service, Stack, Subscriber};

use super::assembly::Assembly;
use super::{BuildStep, Builder};
use crate::node::modules::ModuleParts;
use crate::{Memory, Schedule, StartFault, Wiring};

/// Collects the services, subscribers, schedules and layers of one [module](Builder::module).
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
/// use catga::{Layer, Module};
///
/// fn banking<E: Layer, H: Layer>(module: Module<E, H>) -> Module<E, H> {
///     module.service(|_| Bank)
/// }
///
/// let builder = Catga::builder().module("banking", banking);
/// ```
#[must_use = "a module has only what its function returns"]
pub struct Module<E = Identity, H = Identity>(pub(super) Builder<Memory, E, H>);

/// Runs the `steps` of the module `name`. Adds a fault if its name is blank or already taken.
pub(super) fn add_module(assembly: &mut Assembly, name: &'static str, steps: Vec<BuildStep>) {
    // The subscribers and views of the module are those that the assembly gains while its steps run.
    let before = ModuleParts::of(name, &assembly.subscriber_names, &mut assembly.wiring);
    for step in steps {
        step(assembly);
    }
    let after = ModuleParts::of(name, &assembly.subscriber_names, &mut assembly.wiring);

    let mut add_fault = |why: &str| {
        let value = format!("{name:?}");
        let why = why.to_owned();
        assembly.wiring.faults.push(StartFault::BadOption { option: "module", value, why });
    };
    if name.trim().is_empty() {
        add_fault("a module needs a name");
    } else if assembly.modules.iter().any(|module| module.name == name) {
        add_fault("two modules have this name");
    }

    assembly.modules.push(after.without(&before));
}

impl<E: Layer, H: Layer> Module<E, H> {
    /// As [`Builder::service`].
    pub fn service<S: Service>(self, make: impl FnOnce(&mut Wiring) -> S + Send + 'static) -> Self {
        Self(self.0.service(make))
    }

    /// As [`Builder::try_service`].
    pub fn try_service<S: Service, X: fmt::Display>(
        self,
        make: impl FnOnce(&mut Wiring) -> Result<S, X> + Send + 'static,
    ) -> Self {
        Self(self.0.try_service(make))
    }

    /// As [`Builder::subscriber`].
    pub fn subscriber<T: Subscriber>(self, subscriber: T) -> Self {
        Self(self.0.subscriber(subscriber))
    }

    /// As [`Builder::schedule`].
    pub fn schedule<C: Command>(
        self,
        name: impl Into<String>,
        cron: &str,
        command: impl Fn() -> C + Send + Sync + 'static,
    ) -> Self {
        Self(self.0.schedule(name, cron, command))
    }

    /// As [`Builder::schedule_with`].
    pub fn schedule_with(self, schedule: Schedule) -> Self {
        Self(self.0.schedule_with(schedule))
    }

    /// As [`Builder::shared_by_tenants`].
    pub fn shared_by_tenants<A: catga_vocabulary::Stream>(self) -> Self {
        Self(self.0.shared_by_tenants::<A>())
    }

    /// As [`Builder::index`].
    pub fn index(self, index: impl Into<catga_vocabulary::IndexName>) -> Self {
        Self(self.0.index(index))
    }

    /// As [`Builder::requires`]: the node starts only if each message of `C` has a handler, in any module.
    pub fn requires<C: Contract>(self) -> Self {
        Self(self.0.requires::<C>())
    }

    /// As [`Builder::edge`], for this module.
    pub fn edge<L: Layer>(self, layer: L) -> Module<Stack<Arc<E>, L>, H> {
        Module(self.0.edge(layer))
    }

    /// As [`Builder::layer`], for this module.
    pub fn layer<L: Layer>(self, layer: L) -> Module<E, Stack<Arc<H>, L>> {
        Module(self.0.layer(layer))
    }
}

catga_vocabulary::debug_struct!([E, H] Module<E, H>);
