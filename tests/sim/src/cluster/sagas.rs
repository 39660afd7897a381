//! The scenario `--sagas`: runs the [shop](crate::sagas) instead of the order service, under the same faults.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use catga::Message;
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::network::NameService;
use futures_util::FutureExt;
use futures_util::future::{Either, join, join_all, select};

use super::builds::Builds;
use super::nemesis::Nemesis;
use super::{ClusterSimulation, NODES};
use crate::client::Endpoint;
use crate::invariants::{check_order, check_timers, eventually};
use crate::sagas::bank::Bank;
use crate::sagas::client::SagaClient;
use crate::sagas::messages::{Fact, Recorded, Refund};
use crate::{Invariant, Violation};

/// The average time between two orders, and between two alarms.
const INTERVAL_MS: u64 = 200;

/// The maximum wall clock skew. A clock that is behind delays dated sends and schedules, and thus the run.
const SKEW_MAX_MS: u64 = 1_500;

/// No timer of the shop is longer.
const TIMER_MAX_MS: u64 = 10_000;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl ClusterSimulation {
    pub(super) async fn run_sagas(&mut self, ticks: Duration) -> Result<(), Violation> {
        let (bank, mut rng) = (Bank::new(&self.host, &self.oracle), self.rng.fork());
        // Frequent checkpoints and permanently slow name servers would dominate the run time.
        self.tuning.checkpoint_interval *= 8;
        self.tuning.names = NameService::Healthy;
        self.network.set_name_service(self.tuning.names);
        for machine in &*self.machines {
            machine.run_shop(Arc::clone(&bank));
            machine.start(&self.tuning);
        }
        self.all_serve().await?;
        let host = &self.host;
        let any_node = || self.machines[host.random() as usize % NODES].endpoint(host);
        let client = &SagaClient { host: &**host, any_node };
        let requests = (0..ticks.as_millis() as u64 / INTERVAL_MS).map(|number| {
            let mut rng = rng.fork();
            Box::pin(async move {
                host.sleep(ticks.mul_f64(rng.f64())).await;
                join(client.place(number, &mut rng.fork()), client.arm(&mut rng)).await.0
            })
        });
        let mut load = join_all(requests);
        let faults = Box::pin(self.inject_and_heal(ticks, rng.u64(..)));
        let answered = match select(faults, &mut load).await {
            Either::Left((healed, _)) => {
                healed?;
                self.wait_for_answers(load).await?
            }
            Either::Right((answered, faults)) => faults.await.map(|()| answered)?,
        };
        let events = self.wait_until_settled().await?;
        for (order, first) in &answered {
            let again = self.wait_for_answers(client.answer(order)).await?;
            if again != *first {
                return Err(Invariant::Sagas
                    .broken(format!("{order:?} has answered {first:?}, and then {again:?}")));
            }
        }
        self.oracle.verdict()?;
        let payments: Vec<_> = bank.payments().values().cloned().collect();
        let coverage = &mut self.oracle.known.lock().coverage;
        let led = self.machines.iter().flat_map(|it| it.led_from_restart_ms.lock().clone());
        let restarts: Vec<_> = led.collect();
        // Each such start compares the wall clocks of two machines.
        let error_ms = |at_ms: u64| {
            let recent = at_ms.saturating_sub(TIMER_MAX_MS)..=at_ms;
            2 * SKEW_MAX_MS * restarts.iter().filter(|start| recent.contains(start)).count() as u64
        };
        check_timers(&events, error_ms, coverage)?;
        answered.iter().try_for_each(|order| check_order(order, &events, &payments, coverage))
    }

    async fn inject_and_heal(&self, ticks: Duration, seed: u64) -> Result<(), Violation> {
        let (host, until) = (&self.host, self.host.now() + ticks);
        let mut nemesis =
            Nemesis::new(&self.machines, &self.network, &self.tuning, Builds::default(), seed);
        while host.now() < until {
            host.advance(nemesis.pause()).await;
            let mut coverage = nemesis.inject(host.now()).await?;
            for machine in &*self.machines {
                let is_far_off = machine.host.wall_ms().abs_diff(host.wall_ms()) > SKEW_MAX_MS;
                let steps = !is_far_off && host.random().is_multiple_of(8);
                coverage.cluster.clock_steps += u64::from(steps);
                if is_far_off || steps {
                    let ms = host.wall_ms() - SKEW_MAX_MS + host.random() % (2 * SKEW_MAX_MS);
                    machine.host.set_wall(Timestamp::from_millis(ms));
                }
            }
            self.oracle.known.lock().coverage += coverage;
            self.oracle.verdict()?;
        }
        self.heal(&mut nemesis).await?;
        self.all_serve().await
    }

    async fn wait_for_answers<T>(&self, answers: impl Future<Output = T>) -> Result<T, Violation> {
        let why = || "an order has no answer".to_owned();
        let mut answered = eventually(&*self.host, &self.oracle, answers.map(Ok), why).await;
        if let Err(violation) = &mut answered
            && let Err(open) = self.settled(0).await
        {
            violation.what = format!("{}; {open}", violation.what);
        }
        answered
    }

    /// Returns the events of the shop, once no saga or send is pending and the schedule has caught up.
    async fn wait_until_settled(&self) -> Result<Vec<Recorded>, Violation> {
        let (second, open) = ((self.host.wall_ms() - SKEW_MAX_MS) / 1000, RefCell::default());
        let settled = async {
            loop {
                self.host.sleep(POLL_INTERVAL).await;
                match self.settled(second).await {
                    Ok(events) => return Ok(events),
                    Err(what) => *open.borrow_mut() = what,
                }
            }
        };
        eventually(&*self.host, &self.oracle, settled, || open.take()).await
    }

    /// Returns the events of the shop, or a description of the pending work.
    async fn settled(&self, second: u64) -> Result<Vec<Recorded>, String> {
        let endpoint = self.machines[self.host.random() as usize % NODES].endpoint(&self.host);
        let read = endpoint.ok_or_else(|| self.describe())?.call(read_if_settled).await;
        let events = read.ok_or_else(|| self.describe())?.map_err(|error| error.to_string())?;
        match events.iter().any(|event| matches!(event.fact, Fact::Scheduled(at) if at >= second)) {
            true => Ok(events),
            false => Err("the schedule does not fire".to_owned()),
        }
    }
}

async fn read_if_settled(node: Node) -> anyhow::Result<Vec<Recorded>> {
    if let Some(open) = node.sagas().list(None, "", 1).await?.items.pop() {
        let status = node.sagas().get(&open.command, &open.key, None).status().await?;
        let steps: Vec<_> = status.steps.iter().map(|step| (&step.name, step.state)).collect();
        anyhow::bail!("{open:?} is open: {steps:?}");
    }
    let mut from = Some(String::new());
    while let Some(name) = from {
        let page = node.sends().list(&name, 1000).await?;
        // A refund stays pending if its charge never succeeded: it is sent again after a day.
        if let Some(send) = page.items.iter().find(|send| send.command != Refund::NAME) {
            anyhow::bail!("{send:?} has not run");
        }
        from = page.next;
    }
    let (mut reader, mut events) = (node.events().of::<Recorded>(), Vec::new());
    loop {
        let page = reader.page(1000).await?;
        for event in &page.events {
            events.push(event.decode()?);
        }
        if !page.has_more {
            return Ok(events);
        }
        reader = reader.resume(page.next);
    }
}
