//! Moves `payments` out of a monolith under load. Processes end at any moment, also within the hand-over and `resume`.

mod programs;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::DataDir;
use catga::applications::CallFaults;
use catga::prelude::*;
use catga::status::SagaState;
use catga::tools::{Which, restore_on};
use catga_host::{Host, Open, timeout};

use self::programs::{InOrders, InPayments, Place, Program, Stage};
use super::coverage::Case;
use super::machine::{Application, Machine};
use super::wire::Plug;
use super::world::World;
use super::{POSTPONEMENT, ROUND, ROUNDS_MAX};
use crate::{Invariant, Violation};

const BACKUPS: &str = "/backups";

/// The most attempts at one command of the operator.
const ATTEMPTS_MAX: u32 = 50;

/// The running program of each machine.
struct Move<'a> {
    world: &'a Arc<World>,
    running: Vec<(&'a Machine, Program)>,
    orders: u64,
}

pub(super) async fn simulate(world: &Arc<World>, time: Duration) -> Result<(), Violation> {
    let (orders, payments) = (world.any(Application::Orders), world.any(Application::Payments));
    let mut run = Move { world, running: vec![(orders, Program::Monolith)], orders: 0 };
    run.disturb(time / 2).await?;
    orders.end(world.one_in(2)).await;
    run.running = vec![(orders, Program::Orders)];
    run.disturb(world.draw_time(0..10_000)).await?;
    run.repeat(orders, "the hand-over", async |node: Node| {
        match node.import("payments").hand_over(BACKUPS, &[]).await {
            Err(error) => error.to_string().contains("before, in backup"),
            Ok(_) => true,
        }
    })
    .await?;
    run.disturb(world.draw_time(0..10_000)).await?;
    restore(orders, payments).await.map_err(|why| Invariant::Durability.broken(why))?;
    run.running.push((payments, Program::Payments));
    run.repeat(payments, "resume", async |node: Node| node.resume_restored().await.is_ok()).await?;
    world.count(Case::Move, 1);
    run.disturb(time / 2).await?;
    world.wire.heal();
    run.complete().await
}

impl Move<'_> {
    fn start(&self) {
        for (machine, program) in &self.running {
            let builder = Catga::builder().name(machine.name.clone()).host(machine.host.clone());
            let builder =
                program.add_to(builder, Plug(self.world.wire.clone(), machine.application));
            let data = DataDir::new("/data").segment_bytes(32 << 10).checkpoint_bytes(32 << 10);
            machine.start_with(|| Box::pin(builder.backend(data).start()));
        }
    }

    /// Places orders, ends processes and disturbs calls for `time`.
    async fn disturb(&mut self, time: Duration) -> Result<(), Violation> {
        let (world, until) = (self.world, self.world.host.now() + time);
        while world.host.now() < until {
            let share = || world.pick(&[0.0, 0.1, 0.3]);
            let (lost_requests, lost_responses, doubled, delayed) =
                (share(), share(), share(), share());
            let delay = Duration::from_secs(20);
            world.wire.disturb(CallFaults {
                lost_requests,
                lost_responses,
                doubled,
                delayed,
                delay,
            });
            self.start();
            world.pass(world.draw_time(200..1_500)).await?;
            self.orders += 1;
            self.place(self.orders).await;
            if world.one_in(4) {
                world.pass(world.draw_time(0..20)).await?;
                world.pick(&self.running).0.end(world.one_in(2)).await;
                world.count(Case::Crash, 1);
            }
        }
        Ok(())
    }

    /// Begins the saga of `order`, or joins it for a moment.
    async fn place(&self, order: u64) {
        let place = move |node: Node| async move {
            node.send(Place(order)).key(order.to_string()).deadline(Duration::from_millis(50)).await
        };
        self.running[0].0.call(place).await;
    }

    /// Runs a command of the operator until it succeeds. Half of the attempts are cut short by a power cut.
    async fn repeat<F: Future<Output = bool> + Send + 'static>(
        &self,
        machine: &Machine,
        what: &str,
        command: impl Fn(Node) -> F,
    ) -> Result<(), Violation> {
        let world = self.world;
        for _ in 0..ATTEMPTS_MAX {
            self.start();
            world.pass(Duration::from_millis(500)).await?;
            let within = if world.one_in(2) { world.draw_time(0..200) } else { POSTPONEMENT };
            match timeout(&*world.host, within, machine.call(&command)).await {
                Ok(Some(true)) => return Ok(()),
                Ok(_) => {}
                Err(_) => {
                    machine.end(true).await;
                    world.count(Case::InterruptedMove, 1);
                }
            }
        }
        Err(Invariant::Liveness.broken(format!("{what} does not succeed")))
    }

    /// Waits until each journal has each stage of each order, and no job is left that could add another.
    async fn complete(&self) -> Result<(), Violation> {
        let (world, mut open) = (self.world, String::new());
        world.evaluate(Invariant::Completion);
        for round in 1..=ROUNDS_MAX {
            self.start();
            world.pass(ROUND).await?;
            for order in 1..=self.orders {
                self.place(order).await;
            }
            open.clear();
            for (machine, program) in &self.running {
                machine.call(retry_suspects).await;
                match machine.call(stages).await.flatten() {
                    Some((stages, jobs)) => {
                        world.evaluate(Invariant::ExactlyOnce);
                        let lacking = self.first_lacking(*program, &stages)?;
                        if lacking.is_some() || jobs {
                            open = format!("{program:?} has jobs: {jobs}, and lacks {lacking:?}");
                        }
                    }
                    None => open = format!("{program:?} does not answer"),
                }
            }
            if open.is_empty() {
                return Ok(());
            }
            if round % 4 == 0 {
                world.suspend(POSTPONEMENT).await;
            }
        }
        Err(Invariant::Completion.broken(format!("after the move, {open}")))
    }

    fn first_lacking(
        &self,
        program: Program,
        stages: &Stages,
    ) -> Result<Option<(u64, Stage)>, Violation> {
        let is_wrong = |((order, stage), times): &(&(u64, Stage), &u32)| {
            **times > 1 || !Stage::all_of(*order).contains(stage)
        };
        if let Some((what, times)) = stages.iter().find(is_wrong) {
            return Err(
                Invariant::ExactlyOnce.broken(format!("{program:?} has {what:?} {times} times"))
            );
        }
        let mut all = (1..=self.orders)
            .flat_map(|order| Stage::all_of(order).into_iter().map(move |stage| (order, stage)));
        Ok(all.find(|it| !stages.contains_key(it)))
    }
}

/// Retries the sagas that were paused because the process has ended during each of their attempts.
async fn retry_suspects(node: Node) -> Result<(), Fault> {
    for saga in node.sagas().list(Some(SagaState::Paused), "", 100).await?.items {
        if saga.reason.is_some_and(|it| it.contains("the process has ended")) {
            node.sagas().get(&saga.command, &saga.key, None).retry().await?;
        }
    }
    Ok(())
}

/// How often a journal has each stage of each order.
type Stages = BTreeMap<(u64, Stage), u32>;

/// Also says whether the node has open jobs.
async fn stages(node: Node) -> Option<(Stages, bool)> {
    let sagas = node.sagas().list(None, "", 1).await.ok()?.items;
    let has_jobs = !sagas.is_empty() || !node.sends().list("", 1).await.ok()?.items.is_empty();
    let mut stages = Stages::new();
    for event in node.events().of::<InOrders>().page(10_000).await.ok()?.events {
        let InOrders { order, stage } = event.decode().ok()?;
        *stages.entry((order, stage)).or_default() += 1;
    }
    for event in node.events().of::<InPayments>().page(10_000).await.ok()?.events {
        let InPayments { order, stage } = event.decode().ok()?;
        *stages.entry((order, stage)).or_default() += 1;
    }
    Some((stages, has_jobs))
}

/// Copies the backups to the machine of the new application, and restores the last one there.
async fn restore(from: &Machine, to: &Machine) -> Result<(), String> {
    let host: Arc<dyn Host> = to.host.clone();
    let copy = async |path: &Path| -> io::Result<()> {
        host.files().create_dir(path.parent().unwrap_or(path)).await?;
        host.files().open(path, Open::Create)?.write_at(&from.host.disk().contents(path)?, 0)
    };
    for path in from.host.disk().paths().iter().filter(|it| it.starts_with(BACKUPS)) {
        copy(path).await.map_err(|error| error.to_string())?;
    }
    let restored = restore_on(&host, BACKUPS, Which::Latest, "/data", to.name.clone()).await;
    restored.map(drop).map_err(|error| error.to_string())
}
