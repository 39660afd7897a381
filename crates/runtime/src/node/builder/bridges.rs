//! Adds bridges to a node: outboxes, which publish recorded events to a broker, and inboxes, which turn the messages of
//! a broker into commands.
//!
//! Each bridge runs as a subscription, so its name must differ from the names of all subscribers.

use catga_vocabulary::Layer;

use super::Builder;
use super::assembly::Assembly;
use crate::maintenance::open_work::open_for;
use crate::subscribers::Subscription;
use crate::subscribers::bridges::TableIntake;
use crate::{Backend, Inbox, Outbox, StartFault};

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Publishes recorded events to a broker; see [`Outbox`].
    #[must_use]
    pub fn publish(mut self, outbox: Outbox) -> Self {
        self.steps.push(Box::new(|assembly| {
            for event in outbox.messages() {
                assembly.wiring.claim_name(event);
            }
            for event in outbox.messages() {
                assembly.wiring.inventory.event(event.name).readers.insert(("outbox", outbox.name));
            }
            outbox.declare(&mut assembly.wiring.declared);

            outbox.check(&mut assembly.wiring.faults);
            assembly.claim_bridge_name(outbox.name);
            assembly.subscriptions.push(Subscription::of_outbox(outbox, assembly.wiring.people()));
        }));
        self
    }

    /// Turns the messages of a broker into commands; see [`Inbox`].
    #[must_use]
    pub fn take(mut self, mut inbox: Inbox) -> Self {
        // The code that runs an inbox is reached only through this function pointer, so a program without an inbox does
        // not contain that code. `open_for` is passed in because it reads the records of jobs and sagas, on which the
        // code of bridges must not depend.
        inbox.run = Some(|intake| {
            Box::pin(intake.run(|intake, table| {
                let table_intake =
                    TableIntake { intake, table, open_for: |node| Box::pin(open_for(node)) };
                Box::pin(table_intake.run())
            }))
        });
        self.options.inboxes.push(inbox);
        self
    }
}

impl Assembly {
    /// Checks and adds an inbox. Call this after all services are added, since the check looks up the handlers of the
    /// inbox's commands.
    pub(super) fn add_inbox(&mut self, inbox: Inbox) {
        for command in inbox.messages() {
            self.wiring.claim_name(command);
        }
        inbox.check(&mut self.wiring.faults, &self.catalog);
        self.claim_bridge_name(inbox.name);
        self.wiring.declared.inboxes.extend(inbox.versions());
        self.subscriptions.push(Subscription::of_inbox(inbox));
    }

    /// Reserves the name of a bridge. Adds a fault if the name is blank, or if a subscriber or another bridge has it.
    fn claim_bridge_name(&mut self, name: &'static str) {
        if name.trim().is_empty() {
            let reason = "it needs a name, under which the journal stores its progress".to_owned();
            self.wiring.faults.push(StartFault::Bridge { name, reason });
        }
        self.claim_subscriber_name(name);
    }
}
