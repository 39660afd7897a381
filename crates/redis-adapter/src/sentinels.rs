//! Follows the primary that sentinels name (<https://redis.io/docs/latest/develop/reference/sentinel-clients/>).
//!
//! It asks all of them again and again. The first that answers may be cut off together with a former primary, and the
//! event `+switch-master` is lost with its connection. After a failover by hand, the former primary goes on accepting
//! writes for some seconds, all of which it then discards.

mod sentinel;

use std::cmp::Reverse;
use std::sync::{Arc, Once};
use std::time::Duration;

use catga_tape::StoreError;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::sentinel::{Report, Sentinel};
use crate::connector::Connector;
use crate::location::{Address, Service};

/// The time between two rounds of questions. A failover takes longer.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The most sentinels that are asked besides those of the address.
const LEARNT_MAX: usize = 16;

/// The sentinels of one service.
pub(crate) struct Sentinels {
    connector: Arc<Connector>,
    view: watch::Sender<View>,
    /// The first connection begins the questions.
    begun: Once,
}

/// What the sentinels have said. Both fields are none before the first round.
#[derive(Default)]
struct View {
    /// The primary, with the epoch of its failover. It stays while no sentinel answers.
    primary: Option<(Address, u64)>,
    /// Why the last round has found no primary.
    failure: Option<StoreError>,
}

impl Sentinels {
    pub(crate) fn new(connector: Connector) -> Self {
        Self { connector: Arc::new(connector), view: watch::Sender::default(), begun: Once::new() }
    }

    /// The primary as of the last round. It must be polled on the thread of the server, with which the questions end.
    pub(crate) async fn primary(&self) -> Result<Address, StoreError> {
        self.begun
            .call_once(|| drop(tokio::spawn(follow(self.connector.clone(), self.view.clone()))));
        let mut view = self.view.subscribe();
        loop {
            match &*view.borrow_and_update() {
                View { failure: Some(failure), .. } => return Err(failure.clone()),
                View { primary: Some((address, _)), .. } => return Ok(address.clone()),
                _ => {}
            }
            // Cannot fail, since this has a sender.
            let _ = view.changed().await;
        }
    }

    /// Waits until another server than `address` is the primary.
    pub(crate) fn replaced(&self, address: Address) -> impl Future<Output = ()> + use<> {
        let mut view = self.view.subscribe();
        async move {
            let is_other =
                |view: &View| view.primary.as_ref().is_some_and(|primary| primary.0 != address);
            let _ = view.wait_for(is_other).await;
        }
    }
}

async fn follow(connector: Arc<Connector>, view: watch::Sender<View>) {
    let location = &*connector.location;
    let Some(service) = &location.service else { return };
    let named = location.addresses.len();
    let mut sentinels = Vec::from_iter(location.addresses.iter().cloned().map(Sentinel::new));
    loop {
        let silent = watch::Sender::new(sentinels.len());
        let round = Round { connector: &connector, service, view: &view, silent };
        let answers = join_all(sentinels.iter_mut().map(|sentinel| round.ask(sentinel))).await;
        let known = view.borrow().primary.clone();
        let asked = Vec::from_iter(sentinels.iter().map(|sentinel| sentinel.address.clone()));
        learn(&mut sentinels, named, &listed(&answers, &asked, named));
        match choose(&answers, &asked, named, known.as_ref()) {
            Ok(report) => round.publish(report),
            Err(failure) => view.send_modify(|view| {
                if view.failure.is_none() && known.is_some() {
                    tracing::warn!(server = %location, %failure, "a failover of Redis cannot be followed");
                }
                view.failure = Some(failure);
            }),
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// One round of questions to all sentinels.
struct Round<'a> {
    connector: &'a Connector,
    service: &'a Service,
    view: &'a watch::Sender<View>,
    /// How many sentinels have neither answered nor timed out.
    silent: watch::Sender<usize>,
}

impl Round<'_> {
    /// Asks `sentinel` until the round ends, so that a silent one delays no news of a failover.
    async fn ask(&self, sentinel: &mut Sentinel) -> Result<Report, StoreError> {
        let mut answer = sentinel.ask(self.connector, self.service).await;
        self.silent.send_modify(|count| *count -= 1);
        let mut silent = self.silent.subscribe();
        loop {
            let known = self.view.borrow().primary.as_ref().map(|(_, epoch)| *epoch);
            if let Ok(report) = &answer
                && known.is_some_and(|epoch| epoch < report.epoch)
            {
                self.publish(report);
            }
            if timeout(POLL_INTERVAL, silent.wait_for(|count| *count == 0)).await.is_ok() {
                return answer;
            }
            answer = sentinel.ask(self.connector, self.service).await;
        }
    }

    fn publish(&self, Report { primary, epoch, .. }: &Report) {
        let view = View { primary: Some((primary.clone(), *epoch)), failure: None };
        if let Some((former, _)) = self.view.send_replace(view).primary
            && former != *primary
        {
            let server = &self.connector.location;
            tracing::warn!(%server, %former, %primary, "the sentinels name another primary of Redis");
        }
    }
}

/// Chooses the report of the newest failover. The answers are those of `asked`, whose first `named` are in the address.
fn choose<'a>(
    answers: &'a [Result<Report, StoreError>],
    asked: &[Address],
    named: usize,
    known: Option<&(Address, u64)>,
) -> Result<&'a Report, StoreError> {
    // Within an epoch, the known primary stays.
    let rank = |report: &&Report| {
        Reverse((report.epoch, known.is_some_and(|known| known.0 == report.primary)))
    };
    let failures =
        Vec::from_iter(answers[..named].iter().filter_map(|answer| answer.as_ref().err()));
    let reasons = || Vec::from_iter(failures.iter().map(|failure| failure.to_string())).join("; ");
    // One name may stand for all sentinels, so the list of a sentinel counts too.
    let is_cut_off = |report: &Report| {
        let group = [&report.others[..], &report.down].concat();
        let reached = answering(answers, asked).filter(|address| group.contains(address)).count();
        failures.len() * 2 >= named || 2 * (reached + 1) <= group.len() + 1
    };
    match (answers.iter().flatten().min_by_key(rank), known) {
        // If most of them say so, the sentinels were set up anew and count from zero.
        (Some(newest), Some((_, epoch))) if newest.epoch < *epoch && is_cut_off(newest) => {
            let why = "the sentinels that answer have missed a failover of Redis: check the network to the others";
            let others =
                answers.iter().filter_map(|answer| Some(format!("; {}", answer.as_ref().err()?)));
            Err(StoreError::Unavailable(why.to_owned() + String::from_iter(others).as_str()))
        }
        (Some(newest), _) => Ok(newest),
        _ if failures.iter().all(|failure| matches!(failure, StoreError::Unusable(_))) => {
            Err(StoreError::Unusable(reasons()))
        }
        _ => Err(StoreError::Unavailable(reasons())),
    }
}

/// The sentinels to ask besides the named ones. While a named one answers, only the lists of such count: a sentinel
/// that was left behind by a new setup would overrule them with its higher epoch.
fn listed(answers: &[Result<Report, StoreError>], asked: &[Address], named: usize) -> Vec<Address> {
    let lists = |answers: &[Result<Report, StoreError>]| {
        Vec::from_iter(answers.iter().flatten().flat_map(|report| report.others.clone()))
    };
    if answers[..named].iter().any(Result::is_ok) {
        // The named one may be cut off from the others, and this node not.
        let is_known = |address: &Address| {
            answers[..named].iter().flatten().any(|own| own.down.contains(address))
        };
        return answering(answers, asked)
            .filter(is_known)
            .chain(lists(&answers[..named]))
            .collect();
    }
    if answers.iter().all(Result::is_err) {
        return asked.to_vec();
    }
    // A sentinel does not list itself.
    answering(answers, asked).chain(lists(answers)).collect()
}

fn answering(
    answers: &[Result<Report, StoreError>],
    asked: &[Address],
) -> impl Iterator<Item = Address> {
    asked
        .iter()
        .zip(answers)
        .filter(|(_, answer)| answer.is_ok())
        .map(|(address, _)| address.clone())
}

/// Replaces the sentinels after the first `named` by `others`, keeping their connections.
fn learn(sentinels: &mut Vec<Sentinel>, named: usize, others: &[Address]) {
    for other in others {
        if sentinels.iter().all(|sentinel| sentinel.address != *other) {
            sentinels.push(Sentinel::new(other.clone()));
        }
    }
    let mut index = 0;
    sentinels.retain(|sentinel| {
        index += 1;
        index <= named || others.contains(&sentinel.address)
    });
    sentinels.truncate(named + LEARNT_MAX);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> Address {
        Address { host: "redis".to_owned(), port }
    }

    fn down() -> Result<Report, StoreError> {
        Err(StoreError::Unavailable("down".to_owned()))
    }

    fn listing(epoch: u64, others: &[u16]) -> Result<Report, StoreError> {
        Ok(Report {
            primary: at(1),
            epoch,
            others: others.iter().copied().map(at).collect(),
            down: Vec::new(),
        })
    }

    fn cut_off_from(down: &[u16]) -> Result<Report, StoreError> {
        listing(0, &[]).map(|it| Report { down: down.iter().copied().map(at).collect(), ..it })
    }

    #[test]
    fn one_name_for_all_sentinels_is_no_majority() {
        let asked = [10, 11, 12, 13].map(at);
        let is_followed = |answers: [_; 4]| choose(&answers, &asked, 1, Some(&(at(2), 5))).is_ok();
        let first = || listing(0, &[12, 13]);
        assert!(!is_followed([first(), first(), down(), down()]));
        assert!(!is_followed([cut_off_from(&[12, 13]), down(), down(), down()]));
        assert!(is_followed([first(), first(), listing(0, &[11, 13]), down()]));
    }

    #[test]
    fn a_sentinel_that_no_named_one_lists_is_left() {
        let asked = [10, 11, 12].map(at);
        let listed = |answers: [_; 3]| listed(&answers, &asked, 1);
        assert_eq!(listed([listing(0, &[11]), down(), listing(5, &[10, 11])]), [at(11)]);
        assert_eq!(listed([cut_off_from(&[11, 12]), down(), listing(5, &[11])]), [at(12)]);
        assert_eq!(listed([down(), down(), listing(5, &[11])]), [12, 11].map(at));
        assert_eq!(listed([down(), down(), down()]), asked);
    }

    #[test]
    fn a_sentinel_that_has_missed_a_failover_does_not_lead_back() {
        let says = |port, epoch| {
            Ok(Report { primary: at(port), epoch, others: Vec::new(), down: Vec::new() })
        };
        let asked = [10, 11, 12].map(at);
        let chosen = |answers: [_; 3]| {
            choose(&answers, &asked, 3, Some(&(at(2), 5))).ok().map(|it| it.primary.port)
        };
        assert_eq!(chosen([says(1, 4), says(2, 5), says(3, 6)]), Some(3));
        assert_eq!(chosen([says(1, 5), says(2, 5), down()]), Some(2));
        assert_eq!(chosen([says(1, 4), down(), down()]), None);
        assert_eq!(chosen([says(1, 0), says(1, 0), down()]), Some(1), "they were set up anew");
    }
}
