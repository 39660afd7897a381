//! Assembles the program of one node from the features of the run.

use std::sync::Arc;
use std::time::Duration;

use catga::bridges::{Inbox, Outbox};
use catga::{Builder, Limits, RootKeys};

use super::accounts::{Accounts, Cache, ChangeAccount, Changed};
use super::charges::Charges;
use super::database::Database;
use super::exports::{Exports, reactions};
use super::features::Feature;
use super::fulfilment::service::Fulfilment;
use super::leases::{Printer, add_singletons};
use super::lists::Lists;
use super::lockers::Lockers;
use super::names::{HASHES, NAMES, Names, Register};
use super::parcels::Parcels;
use super::releases::{Release, first, second};
use super::renewals::Renewals;
use super::world::World;
use super::{refunds, tenants};

/// The name of the queue and of the topic from which the inboxes take commands.
pub(crate) const QUEUE: &str = "queued-changes";
pub(crate) const TOPIC: &str = "listed-changes";

/// The topic of the outbox.
pub(crate) const OUTBOX: &str = "changes";

/// Adds the program to the node of a machine.
pub(crate) fn add_to(
    builder: Builder,
    world: &Arc<World>,
    machine: usize,
    release: Release,
    database: &Database,
) -> Builder {
    let has_tables = world.has(Feature::Tables);
    let accounts = Accounts(Arc::clone(world));
    let mut builder = tenants::declare(builder).tables(database.clone()).service(|_| accounts);
    builder = builder.service(|_| Lockers);
    builder = Fulfilment::add_to(builder, world, release);
    builder = match release {
        Release::First => builder.service(move |wiring| first::Wallets {
            totals: wiring.projection(),
            entries: has_tables.then(|| wiring.table()),
        }),
        Release::Second => builder.service(move |wiring| second::Wallets {
            totals: wiring.projection(),
            entries: has_tables.then(|| wiring.table()),
        }),
    };
    if world.has(Feature::Releases) {
        builder = refunds::add_to(builder, world, release);
    }
    if world.has(Feature::Guards) {
        builder = builder.service(move |wiring| match has_tables {
            true => Register::InTable(wiring.table()),
            false => Register::InProjection(wiring.projection()),
        });
        let is_hashed = world.has(Feature::Erasure);
        builder = builder.index(NAMES).index(HASHES);
        builder = builder.service(move |wiring| Names {
            register: wiring.client(),
            claims: wiring.states(),
            is_hashed,
        });
    }
    if world.has(Feature::Indexes) {
        builder = builder.service(|wiring| Lists { accounts: wiring.states() });
    }
    if world.has(Feature::Subscribers) {
        let (cache, world) = (Cache { world: Arc::clone(world), machine }, Arc::clone(world));
        builder = builder.service(|_| cache);
        builder = match release {
            Release::First => builder.service(|_| first::Subscribers(world)),
            Release::Second => builder
                .service(|_| second::Subscribers(world))
                .renamed_subscriber("mail", "letters")
                .renamed_subscriber("tally", "counts"),
        };
    }
    if world.has(Feature::Concurrency) {
        let parcels = Parcels::new(world);
        builder = builder.service(|_| parcels);
    }
    if world.has(Feature::Retries) {
        let exports = Exports { world: Arc::clone(world), release };
        builder = reactions::add_to(builder.service(|_| exports), world, release);
        builder = builder.service(|_| Charges).service(|_| Renewals);
    }
    if world.has(Feature::Leases) {
        let printer = Printer(Arc::clone(world));
        builder = builder.service(|_| printer);
    }
    if world.has(Feature::Singletons) {
        builder = add_singletons(builder, world);
    }
    if world.has(Feature::Erasure) {
        builder = builder.personal_data(RootKeys::parse(&"5e".repeat(32)).expect("it is a key"));
    }
    if world.has(Feature::Bridges) {
        let broker = &world.broker;
        builder = builder
            .take(
                Inbox::new(QUEUE, broker.queue(QUEUE))
                    .command::<ChangeAccount>()
                    .ignore_rejection(),
            )
            // With ids, a fault of the offsets would go unnoticed.
            .take(
                Inbox::new(TOPIC, broker.topic(TOPIC))
                    .command::<ChangeAccount>()
                    .ignore_ids()
                    .ignore_rejection(),
            )
            .publish(Outbox::new(OUTBOX, broker.topic(OUTBOX)).event::<Changed>().from_start());
    }
    builder
}

/// Shortens the periods of the features that are on, so that they act within a run.
pub(crate) fn shorten(limits: &mut Limits, world: &World, machine: usize) {
    let period = |feature| match world.has(feature) {
        true => Duration::from_millis(300),
        false => Duration::from_hours(24),
    };
    limits.lease_time = world.lease_time(machine);
    limits.forget_interval = period(Feature::Forgetting);
    limits.compaction_interval = period(Feature::Compaction);
    if world.has(Feature::Forgetting) {
        limits.ended_sagas = Duration::from_secs(1);
    }
}
