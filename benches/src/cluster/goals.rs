use harness::{Figures, Goal, Report};

use super::{
    BY_TLS, CLIENTS, READ_LINEARIZABLE, READ_LOCAL, READERS, WITH_TELEMETRY, WRITE_FOLLOWER,
    WRITE_HTTP, WRITE_LEADER, WRITE_LEADER_TELEMETRY, WRITE_LEADER_TLS,
};

/// Required ratio to etcd, by number of clients.
const OVER_ETCD: [(usize, f64); 4] = [(1, 2.0), (16, 5.0), (64, 8.0), (256, 10.0)];
/// Required ratio to etcd over HTTP.
const OVER_ETCD_BY_HTTP: [(usize, f64); 2] = [(1, 1.6), (64, 3.0)];

/// Returns a row, unless its subject is missing.
struct Figure<'a>(&'a Report);

impl Figure<'_> {
    fn of(
        &self,
        case: &str,
        subject: &str,
        clients: usize,
        figure: fn(&Figures) -> Option<f64>,
    ) -> Option<f64> {
        figure(&self.0.row(case, subject, Some(clients))?.figures)
    }

    fn ops(&self, case: &str, subject: &str, clients: usize) -> Option<f64> {
        self.of(case, subject, clients, |figures| figures.ops_per_s)
    }

    fn p50(&self, case: &str, clients: usize) -> Option<f64> {
        self.of(case, "catga", clients, |figures| figures.p50_us)
    }
}

pub(super) fn goals(report: &Report) -> Vec<Goal> {
    let figure = Figure(report);
    let mut goals = writes(&figure);
    goals.extend(others(&figure));
    goals
}

/// Requirements for writes at the leader and over HTTP.
fn writes(figure: &Figure<'_>) -> Vec<Goal> {
    let times = |case, rival, what, clients, least| {
        let ours = figure.ops(case, "catga", clients)?;
        let theirs = figure.ops(WRITE_LEADER, rival, clients)?;
        Some(Goal::at_least(case, "catga", what, ours / theirs, least).clients(clients))
    };
    let mut goals = Vec::new();
    for (clients, least) in OVER_ETCD {
        goals.extend(times(WRITE_LEADER, "etcd", "of etcd", clients, least));
        if clients >= 16 {
            goals.extend(times(WRITE_LEADER, "jetstream", "of JetStream", clients, 1.0));
        }
    }
    let idle = figure.of(WRITE_LEADER, "catga", 256, |figures| figures.idle_percent);
    goals.extend(
        idle.map(|it| Goal::at_most(WRITE_LEADER, "catga", "% idle", it, 10.0).clients(256)),
    );
    for (clients, least) in OVER_ETCD_BY_HTTP {
        goals.extend(times(WRITE_HTTP, "etcd", "of etcd", clients, least));
    }
    goals
}

/// Requirements for writes at a follower, and for reads.
fn others(figure: &Figure<'_>) -> Vec<Goal> {
    let mut goals = Vec::new();
    let mut push =
        |clients, goal: Option<Goal>| goals.extend(goal.map(|goal| goal.clients(clients)));
    let share = |case, clients| {
        Some(figure.ops(case, "catga", clients)? / figure.ops(WRITE_LEADER, "catga", clients)?)
    };
    let later = |case| Some(figure.p50(case, 1)? - figure.p50(WRITE_LEADER, 1)?);
    let at_least =
        |case, what, value: f64, least| Goal::at_least(case, "catga", what, value, least);
    let at_most = |case, what, value: f64, most| Goal::at_most(case, "catga", what, value, most);
    push(1, later(WRITE_FOLLOWER).map(|more| at_most(WRITE_FOLLOWER, "µs more", more, 100.0)));
    for clients in CLIENTS.into_iter().filter(|clients| *clients >= 64) {
        let share = share(WRITE_FOLLOWER, clients);
        push(clients, share.map(|share| at_least(WRITE_FOLLOWER, "of the leader", share, 0.7)));
    }
    let by_tls = figure.ops(WRITE_LEADER_TLS, "catga", BY_TLS).zip(figure.ops(
        WRITE_LEADER,
        "catga",
        BY_TLS,
    ));
    let by_tls = by_tls.map(|(with, without)| with / without);
    push(BY_TLS, by_tls.map(|it| at_least(WRITE_LEADER_TLS, "of the writes without", it, 0.85)));
    let traced = share(WRITE_LEADER_TELEMETRY, WITH_TELEMETRY);
    let traced =
        traced.map(|it| at_least(WRITE_LEADER_TELEMETRY, "of the writes without", it, 0.9));
    push(WITH_TELEMETRY, traced);
    for clients in READERS {
        let took = figure.of(READ_LOCAL, "catga", clients, |figures| figures.ns_per_op);
        push(clients, took.map(|ns| at_most(READ_LOCAL, "µs", ns / 1e3, 1.0)));
    }
    let more = later(READ_LINEARIZABLE);
    push(1, more.map(|more| at_most(READ_LINEARIZABLE, "µs more than a write", more, 0.0)));
    let times = share(READ_LINEARIZABLE, 64);
    push(64, times.map(|times| at_least(READ_LINEARIZABLE, "of the writes", times, 3.0)));
    goals
}
