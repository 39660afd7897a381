//! The simulated external bank. It survives node crashes, keeps every key, and is sometimes slow or loses an answer.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use catga_testkit::VirtualHost;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::messages::Rejected;
use super::payment::Payment;
use crate::invariants::check_same_request;
use crate::oracle::Oracle;
use crate::workload::coverage::Case;

pub(crate) struct Bank {
    host: Arc<VirtualHost>,
    pub(super) oracle: Arc<Oracle>,
    payments: Mutex<BTreeMap<Uuid, Payment>>,
    /// How often the printing of each ticket has failed.
    jams: Mutex<BTreeMap<u64, u32>>,
}

impl Bank {
    pub(crate) fn new(host: &Arc<VirtualHost>, oracle: &Arc<Oracle>) -> Arc<Self> {
        Arc::new(Self {
            host: Arc::clone(host),
            oracle: Arc::clone(oracle),
            jams: Mutex::default(),
            payments: Mutex::default(),
        })
    }

    pub(crate) fn payments(&self) -> MutexGuard<'_, BTreeMap<Uuid, Payment>> {
        self.payments.lock()
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.host.now().as_millis() as u64
    }

    pub(crate) fn draw_time(&self, ms: Range<u64>) -> Duration {
        Duration::from_millis(ms.start + self.host.random() % (ms.end - ms.start))
    }

    /// True if this attempt to print `ticket` fails. After more failures, the backoff would outlast the run.
    pub(super) fn jams(&self, ticket: u64) -> bool {
        const JAMS_MAX: u32 = 5;
        let mut all = self.jams.lock();
        let count = all.entry(ticket).or_default();
        let jams = self.one_in(3) && *count < JAMS_MAX;
        *count += u32::from(jams);
        jams
    }

    pub(crate) fn one_in(&self, count: u64) -> bool {
        self.host.random().is_multiple_of(count)
    }

    /// Returns the simulated time after a delay, so each attempt has a different result.
    pub(super) async fn clock(&self, delay_ms: Range<u64>) -> Answer<u64, Rejected> {
        self.host.sleep(self.draw_time(delay_ms)).await;
        Ok(self.now_ms())
    }

    pub(super) async fn charge(
        self: &Arc<Self>,
        key: Uuid,
        order: u64,
        cents: u64,
    ) -> Answer<(), Rejected> {
        self.request(key, order, move |bank, payment| {
            if let Err(violation) = check_same_request(payment, order, cents) {
                bank.oracle.report_violation(violation);
            }
            let coverage = &mut bank.oracle.known.lock().coverage.workload;
            if payment.refunded_ms.is_some() {
                coverage.add(Case::LateCharge, 1);
                return Err(Rejected::Declined.into());
            }
            coverage.add(Case::RepeatedCharge, payment.cents.replace(cents).iter().len());
            if payment.is_declined { Err(Rejected::Declined.into()) } else { Ok(()) }
        })
        .await
    }

    pub(super) async fn refund(self: &Arc<Self>, key: Uuid, order: u64) -> Answer<(), Rejected> {
        self.request(key, order, |bank, payment| {
            payment.refunded_ms.get_or_insert(bank.now_ms());
            Ok(())
        })
        .await
    }

    /// Handles a request even if the caller was dropped. The answer may get lost.
    async fn request(
        self: &Arc<Self>,
        key: Uuid,
        order: u64,
        handle: impl FnOnce(&Self, &mut Payment) -> Answer<(), Rejected> + Send + 'static,
    ) -> Answer<(), Rejected> {
        let (bank, (done, answered)) = (Arc::clone(self), oneshot::channel());
        let request = async move {
            bank.host.sleep(bank.draw_time(if bank.one_in(6) { 100..600 } else { 1..20 })).await;
            let new = || Payment { order, is_declined: bank.one_in(6), ..Payment::default() };
            let answer = handle(&bank, bank.payments().entry(key).or_insert_with(new));
            if !bank.one_in(10) {
                let _ = done.send(answer);
            }
        };
        drop(self.host.spawn("bank", Box::pin(request)));
        answered.await.unwrap_or_else(|_| Err(Fault::internal("the bank did not answer").into()))
    }
}
