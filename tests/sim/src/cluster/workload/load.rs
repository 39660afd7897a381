//! Sends the requests of a run, spread over its time, and collects their answers.

use std::time::Duration;

use catga_host::Host;
use fastrand::Rng;
use futures_util::future::{join, join_all, join3, join5};

use super::backups::{self, MadeBackup};
use super::{WorkloadRun, contention, listings};
use crate::invariants::{AnsweredAppend, check_locker, check_refund};
use crate::workload::features::{Feature, Features};
use crate::workload::fulfilment::client::{AnsweredOrder, FulfilmentClient};
use crate::workload::leases::Contender;
use crate::workload::meters::{Append, version_of};
use crate::workload::parcels::MoveParcels;
use crate::workload::passes::IssuedPass;
use crate::workload::pauses::pause_each;
use crate::workload::requests::{Request, Response};
use crate::workload::tenants::TENANTS;
use crate::workload::{charges, exports, renewals};

/// The average time between two orders, two alarms, and two requests that move parcels.
const ORDER_INTERVAL_MS: u64 = 200;

/// The average time between two bursts of other requests.
const BURST_INTERVAL_MS: u64 = 120;

/// The requests of a burst begin within this time.
const BURST_MS: u64 = 15;

/// The average time between two tasks that want a lease, and between two pairs of direct appends.
const CONTEST_INTERVAL_MS: u64 = 200;

/// The average time between two exports.
const EXPORT_INTERVAL_MS: u64 = 300;

/// The time between two lockers that both tenants want.
const LOCKER_INTERVAL_MS: u64 = 1_000;

/// The time between two refunds.
const REFUND_INTERVAL_MS: u64 = 250;

const BACKUPS: usize = 3;

const PASSES: u64 = 6;

pub(super) struct Answers {
    pub(super) requests: Vec<(Request, Response)>,
    pub(super) orders: Vec<AnsweredOrder>,
    pub(super) appends: Vec<AnsweredAppend>,
    pub(super) backups: Vec<MadeBackup>,
    pub(super) passes: Vec<IssuedPass>,
}

pub(super) async fn send(run: WorkloadRun<'_>, ticks: Duration, mut rng: Rng) -> Answers {
    let (world, nodes, fulfilment) = (run.world(), run.nodes(), &FulfilmentClient(run.nodes()));
    let (host, ms) = (&*world.host, ticks.as_millis() as u64);
    let count = |feature, count: u64| 0..if world.has(feature) { count } else { 0 };
    let requests =
        draw_requests(world.features, ms, &mut rng).into_iter().map(|(at_ms, request)| {
            Box::pin(async move {
                host.sleep(Duration::from_millis(at_ms)).await;
                let sent_at = world.history.lock().last_offset();
                let response = request.send(nodes, world).await;
                let span = sent_at..=world.history.lock().last_offset();
                world.spans.lock().extend(request.token().map(|token| (token, span)));
                if let (Request::Erase { person }, Response::Done(_)) = (&request, &response) {
                    let mut erasures = world.erasures.lock();
                    let first = erasures.entry(*person).or_insert(sent_at);
                    *first = sent_at.min(*first);
                }
                (request, response)
            })
        });
    let orders = count(Feature::Sagas, ms / ORDER_INTERVAL_MS).map(|number| {
        let mut rng = rng.fork();
        Box::pin(async move {
            host.sleep(ticks.mul_f64(rng.f64())).await;
            let ticket = async {
                if number % 4 == 0 {
                    fulfilment.issue(number).await
                }
            };
            join(fulfilment.place(number, &mut rng), ticket).await.0
        })
    });
    let orders = join_all(orders);
    let alarms = count(Feature::Sends, ms / ORDER_INTERVAL_MS).map(|_| {
        let mut rng = rng.fork();
        Box::pin(async move {
            host.sleep(ticks.mul_f64(rng.f64())).await;
            fulfilment.arm(&mut rng).await;
        })
    });
    let alarms = join_all(alarms);
    let backups = count(Feature::Backups, BACKUPS as u64).map(|_| {
        let at = ticks.mul_f64(rng.f64());
        Box::pin(async move {
            host.sleep(at).await;
            backups::make(run, &nodes.any()?).await
        })
    });
    let backups = join_all(backups);
    let passes = count(Feature::Passes, PASSES).map(|_| {
        let (at, lifetime) = (ticks.mul_f64(rng.f64()), ticks.mul_f64(rng.f64() / 4.0));
        let lifetime = rng.bool().then_some(lifetime);
        Box::pin(async move {
            host.sleep(at).await;
            IssuedPass::issue(nodes, lifetime).await
        })
    });
    let of_operator = join(backups, join_all(passes));
    let contenders = count(Feature::Leases, ms / CONTEST_INTERVAL_MS).map(|_| {
        let (at, contender) =
            (ticks.mul_f64(rng.f64()), Contender::draw(world.lease_time(0), &mut rng));
        Box::pin(async move {
            host.sleep(at).await;
            nodes.any().inspect(|node| contention::start(run, node.machine, contender));
        })
    });
    let pauses = Box::pin(pause_each(nodes, world, ticks));
    let contenders = join_all(contenders);
    let parcels = move_parcels(run, ticks, rng.fork());
    let lists = listings::check_during_faults(run, ticks, rng.fork());
    let exports = count(Feature::Retries, ms / EXPORT_INTERVAL_MS).map(|number| {
        let mut rng = rng.fork();
        Box::pin(async move {
            host.sleep(ticks.mul_f64(rng.f64())).await;
            let charge = charges::order(number, nodes, rng.fork());
            let renewal = renewals::subscribe(number, nodes, world, rng.fork());
            join3(charge, renewal, exports::client::run(number, nodes, world, rng)).await;
        })
    });
    let sends = join(alarms, join_all(exports));
    let checked = join3(lists, use_lockers(run, ticks), ask_for_refunds(run, ticks));
    let unanswered = join5(sends, pauses, contenders, parcels, checked);
    let appends = count(Feature::Appends, ms / CONTEST_INTERVAL_MS).flat_map(|pair| {
        let at = ticks.mul_f64(rng.f64());
        [2 * pair, 2 * pair + 1].map(|token| Box::pin(append(run, token, at, rng.fork())))
    });
    let (requests, orders, _, appends, (backups, passes)) =
        join5(join_all(requests), orders, unanswered, join_all(appends), of_operator).await;
    Answers { requests, orders, appends, backups: backups.into_iter().flatten().collect(), passes }
}

async fn move_parcels(run: WorkloadRun<'_>, ticks: Duration, mut rng: Rng) {
    if !run.world().has(Feature::Concurrency) {
        return;
    }
    let moves = (0..ticks.as_millis() as u64 / ORDER_INTERVAL_MS).map(|number| {
        let (at, request) = (ticks.mul_f64(rng.f64()), MoveParcels::draw(number, &mut rng));
        Box::pin(async move {
            run.world().host.sleep(at).await;
            request.send(run.nodes(), run.world()).await;
        })
    });
    join_all(moves).await;
}

async fn use_lockers(run: WorkloadRun<'_>, ticks: Duration) {
    let world = run.world();
    if !world.has(Feature::Accounts) {
        return;
    }
    let clients = (0..ticks.as_millis() as u64 / LOCKER_INTERVAL_MS).flat_map(|number| {
        TENANTS.map(|tenant| {
            Box::pin(async move {
                world.host.sleep(Duration::from_millis(number * LOCKER_INTERVAL_MS)).await;
                if let Err(violation) = check_locker(number, tenant, run.nodes(), world).await {
                    world.oracle.report_violation(violation);
                }
            })
        })
    });
    join_all(clients).await;
}

async fn ask_for_refunds(run: WorkloadRun<'_>, ticks: Duration) {
    let world = run.world();
    if !world.has(Feature::Releases) {
        return;
    }
    let clients = (0..ticks.as_millis() as u64 / REFUND_INTERVAL_MS).map(|ticket| {
        Box::pin(async move {
            world.host.sleep(Duration::from_millis(ticket * REFUND_INTERVAL_MS)).await;
            if let Err(violation) = check_refund(ticket, run.nodes(), world).await {
                world.oracle.report_violation(violation);
            }
        })
    });
    join_all(clients).await;
}

async fn append(run: WorkloadRun<'_>, token: u64, at: Duration, mut rng: Rng) -> AnsweredAppend {
    let world = run.world();
    world.host.sleep(at).await;
    let append = Append::draw(token, &world.history.lock(), &mut rng);
    let answer = append.send(run.nodes()).await;
    AnsweredAppend { append, answer, version_then: version_of(&world.history.lock(), append.meter) }
}

/// Returns the requests to accounts, wallets and names, each with its time in milliseconds.
fn draw_requests(features: Features, ms: u64, rng: &mut Rng) -> Vec<(u64, Request)> {
    let mut requests = Vec::new();
    if !features.has(Feature::Accounts) {
        return requests;
    }
    if features.has(Feature::Snapshots) {
        requests.push((0, Request::interest(0)));
    }
    let mut times: Vec<_> = (0..ms / BURST_INTERVAL_MS).map(|_| rng.u64(..ms)).collect();
    times.sort_unstable();
    for at_ms in times {
        let burst = Request::draw_burst(requests.len() as u64, features, rng);
        requests.extend(burst.into_iter().map(|request| (at_ms + rng.u64(..BURST_MS), request)));
    }
    requests
}
