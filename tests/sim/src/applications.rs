//! Three applications that call each other over a network that loses, doubles and delays their messages.
//!
//! `orders` has a saga, sends and direct calls, and copies the events of `payments` and `inventory`. The seed draws a
//! [`Story`], and the application that is a cluster. The scenario of [`shards`] has other programs in the same world.
//!
//! After the faults, the run checks these rules:
//!
//! - A placed order is charged once, and a failed one nets to zero, unless `imports lost` has listed it.
//! - Each job takes effect once, and none runs on a restored callee before `imports resume`. A restored caller makes no
//!   call before `resume`.
//! - No node runs two attempts at the same step without a `Tx` at once.
//! - A direct call that was `not-executed` has no effect, and no user gets the answer of another.
//! - Each copy is a prefix of its source, and equals it at the end.

mod attempts;
mod callees;
mod checks;
mod clients;
mod contracts;
pub(crate) mod coverage;
mod ledger;
mod machine;
mod moving;
mod nemesis;
mod operator;
mod orders;
mod shards;
mod wire;
mod world;

use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_journal::observed;
use catga_testkit::VirtualHost;

use self::machine::Application;
use self::nemesis::Story;
use self::wire::Trouble;
use self::world::World;
use crate::oracle::VIOLATION;
use crate::run::{Nodes, Plan, Run};
use crate::{Invariant, Violation};

/// The shortest time of faults. An attempt of a job takes up to 10 seconds.
const FAULT_TIME_MIN: Duration = Duration::from_secs(40);

/// How often the work is checked after the faults, until it has completed.
const ROUNDS_MAX: u32 = 60;
const ROUND: Duration = Duration::from_secs(3);

/// Longer than any postponement of a job.
const POSTPONEMENT: Duration = Duration::from_mins(11);

pub(crate) fn run(plan: Plan) -> Run {
    catga_testkit::run(plan.seed, async |host| {
        if plan.lines {
            host.trace().keep_lines();
        }
        let story = if plan.nodes == Nodes::Shards { Story::Shards } else { Story::of(plan.seed) };
        let world = match story {
            Story::Shards => shards::draw_world(&host, plan.seed),
            _ => World::new(&host, &Application::ALL, story.draw_cluster(&*host).as_slice()),
        };
        host.trace().note(format_args!("{story:?}, clusters: {:?}", world.clusters));
        let time = FAULT_TIME_MIN.max(Duration::from_millis(plan.ticks));
        let verdict = match story {
            Story::Move => Box::pin(moving::simulate(&world, time)).await,
            Story::Shards => Box::pin(shards::simulate(&world, time)).await,
            _ => simulate(&world, story, time).await,
        };
        if verdict.is_err() {
            host.trace().note(VIOLATION);
        }
        end(&world, &host).await;
        let mut coverage = *world.coverage.lock();
        (coverage.runs, coverage.ticks) = (1, world.now_ms());
        Run::of(coverage, &host.trace(), verdict)
    })
}

async fn simulate(world: &Arc<World>, story: Story, time: Duration) -> Result<(), Violation> {
    observed::observe(Some(world.clone()));
    // The copy of `inventory` begins at its first read, which so competes with the first jobs.
    *world.wire.trouble.lock() = Some((Application::Inventory, Trouble::Cut));
    world.machines.iter().for_each(|machine| machine.start(world));
    wait_for_first_read(world, Application::Payments).await?;
    drop(world.people.spawn("operator", Box::pin(operator::work(world.clone()))));
    let clients = world.people.spawn("clients", Box::pin(clients::work(world.clone(), story)));
    nemesis::disturb(world, story, time).await?;
    clients.abort();
    nemesis::heal(world);
    complete(world, checks::open_work).await?;
    // Requests that are still on their way must change nothing.
    for _ in 0..4 {
        world.suspend(story.longest_delay() / 4).await;
        world.pass(Duration::from_secs(1)).await?;
    }
    complete(world, checks::open_work).await?;
    checks::check_effects(world).await
}

/// A source keeps events only for the importers that it knows.
async fn wait_for_first_read(world: &World, source: Application) -> Result<(), Violation> {
    let has_importer =
        async |node: catga::Node| node.exports().importers().await.is_ok_and(|all| !all.is_empty());
    let until = world.host.now() + FAULT_TIME_MIN;
    while world.any(source).call(has_importer).await != Some(true) {
        if world.host.now() > until {
            return Err(Invariant::Liveness.broken(format!("{source:?} gets no first read")));
        }
        world.pass(Duration::from_millis(200)).await?;
    }
    Ok(())
}

/// Waits until no saga, send or copy is open. It restarts no running node, since that would hide a lost wake-up.
async fn complete(
    world: &Arc<World>,
    open_work: impl AsyncFn(&World) -> Result<Option<String>, Violation>,
) -> Result<(), Violation> {
    world.evaluate(Invariant::Completion);
    let mut open = String::new();
    for round in 1..=ROUNDS_MAX {
        world.machines.iter().for_each(|machine| machine.start(world));
        match open_work(world).await? {
            Some(work) => open = work,
            None => return world.verdict(),
        }
        world.pass(ROUND).await?;
        if round % 4 == 0 {
            world.suspend(POSTPONEMENT).await;
        }
    }
    Err(Invariant::Completion.broken(format!("after the faults, {open}")))
}

async fn end(world: &World, host: &VirtualHost) {
    world.people.crash().await;
    host.crash().await;
    for machine in &world.machines {
        machine.end(false).await;
    }
}
