//! The options of a send that say how it is attempted: its retries, its timeout, its urgency and its expiry.

use std::sync::Arc;
use std::time::Duration;

use catga::jobs::SendOptions;
use catga::prelude::*;
use catga::resilience::{Rate, Retry};
use catga::{FaultCode, Limits, Schedule, SendState};
use catga_host::Host;
use catga_testkit::run;
use catga_tests::invoices::*;
use catga_tests::office::{self, Function, HOUR, MINUTE, Refused, SECOND, TestApp, function};

#[test]
fn a_send_is_tried_three_times_two_seconds_apart_and_its_handler_reads_the_attempt() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let node = server.builder().start().await.expect("it starts");
        let sent = server.transact(&node, |tx| {
            tx.send(mail(1)).retry(THREE_TIMES);
            tx.send(Book { invoice: 2 }).retry(THREE_TIMES);
            // A large send keeps its failures in a record of their own.
            tx.send(Mail { invoice: 3, text: "x".repeat(1000) }).retry(THREE_TIMES);
        });
        sent.await.expect("sent");
        host.sleep(HOUR).await;
        for invoice in 1..=3 {
            assert_eq!(server.attempts(invoice), [(1, 0), (2, 2), (3, 4)]);
        }
        assert_eq!(node.letters().all().await.expect("listed").len(), 3);
    });
}

#[test]
fn a_restart_neither_shortens_a_delay_nor_adds_an_attempt() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let start = async || server.builder().data_dir("/data").start().await.expect("it starts");
        let node = start().await;
        server.send(&node, 1, |send| send.retry(Retry::fixed(2, MINUTE))).await;
        host.sleep(SECOND).await;
        node.shutdown().await;
        host.sleep(30 * SECOND).await;
        let _node = start().await;
        host.sleep(5 * MINUTE).await;
        assert_eq!(server.attempts(1), [(1, 0), (2, 60)]);
    });
}

#[test]
fn the_timeout_of_a_send_replaces_the_limits_of_the_node() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = server.builder().start().await.expect("it starts");
        server.send(&node, HANGING, |send| send.retry(THREE_TIMES).attempt_timeout(SECOND)).await;
        host.sleep(MINUTE).await;
        assert_eq!(server.attempts(HANGING), [(1, 0), (2, 3), (3, 6)]);
        let error = node.sends().get("mail/504").await.expect("it is dead").last_error;
        assert!(error.is_some_and(|error| error.contains("the job's `attempt_timeout`")));

        let sent = server.transact(&node, |tx| {
            let short = tx.send(Book { invoice: HANGING }).named("short");
            short.attempt_timeout(SECOND).retry(Retry::fixed(1, SECOND));
            let long = tx.send(Book { invoice: HANGING }).named("long");
            long.attempt_timeout(2 * HOUR).keep_status(HOUR);
        });
        sent.await.expect("sent");
        host.sleep(2 * SECOND).await;
        assert_eq!(node.sends().state::<Book>("short").await, Ok(Some(SendState::Dead)));
        host.sleep(HOUR).await;
        let done = SendState::Done("receipt 504".to_owned());
        assert_eq!(node.sends().state::<Book>("long").await, Ok(Some(done)));
    });
}

#[test]
fn an_urgent_send_overtakes_a_backlog_also_within_a_limit_of_concurrency() {
    for is_limited in [false, true] {
        run(1, async move |host| {
            let server = MailServer::up(&host);
            let mut limits = Limits::default();
            limits.sends_running = 2;
            let node = server.builder().limits(limits).start().await.expect("it starts");
            let send = move |tx: &mut Tx, invoice| {
                let send = tx.send(mail(invoice));
                let send = if is_limited { send.concurrency("all", 1) } else { send };
                if invoice == 1 {
                    send.urgent();
                }
            };
            let backlog = move |tx: &mut Tx| (1000..1200).for_each(|invoice| send(tx, invoice));
            server.transact(&node, backlog).await.expect("sent");
            host.sleep(SECOND / 10).await;
            let begun = server.invoices().len();
            server.transact(&node, move |tx| send(tx, 1)).await.expect("sent");
            host.sleep(MINUTE).await;

            let invoices = server.invoices();
            let place = invoices.iter().position(|invoice| *invoice == 1).expect("it has run");
            assert!(begun < 50 && place <= begun + 4, "{begun} had begun, and it was {place}");
            assert_eq!(invoices.len(), 201);
        });
    }
}

#[test]
fn a_send_expires_on_time_between_its_retries_and_while_no_node_runs() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let start = async || server.builder().data_dir("/data").start().await.expect("it starts");
        let node = start().await;
        server
            .send(&node, 1, |send| {
                send.retry(Retry::fixed(9, HOUR)).expires_after(10 * SECOND).keep_status(HOUR)
            })
            .await;
        server
            .send(&node, 2, |send| send.after(MINUTE).expires_after(MINUTE).keep_status(HOUR))
            .await;
        // The time counts from when the send is due.
        server.send(&node, 3, |send| send.after(5 * MINUTE).expires_after(MINUTE)).await;
        host.sleep(9 * SECOND).await;
        assert_eq!(state(&node, 1).await, Some(SendState::Pending { attempts: 1 }));
        host.sleep(2 * SECOND).await;
        assert_eq!(state(&node, 1).await, Some(SendState::Expired));

        node.shutdown().await;
        server.repair();
        host.sleep(3 * MINUTE).await;
        let node = start().await;
        host.sleep(3 * MINUTE).await;
        assert_eq!(state(&node, 2).await, Some(SendState::Expired));
        assert_eq!(server.invoices(), [1, 3]);
        assert_eq!(node.sends().list("", 10).await.expect("listed").items, []);
    });
}

#[test]
fn an_option_that_cannot_work_fails_the_transaction_with_its_name() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = server.builder().start().await.expect("it starts");
        let refuses = async |why: &str, stage: fn(&mut Tx)| {
            let error = server.transact(&node, stage).await.expect_err("refused").to_string();
            assert!(error.contains(why), "{error}");
        };
        refuses("`keep_status` needs a name", |tx| _ = tx.send(mail(1)).keep_status(HOUR)).await;
        refuses("30 days", |tx| _ = tx.send(mail(1)).named("a").keep_status(1000 * HOUR)).await;
        refuses("`expires_after` is zero", |tx| _ = tx.send(mail(1)).expires_after(Duration::ZERO))
            .await;
        assert_eq!(node.sends().list("", 10).await.expect("listed").items, []);
    });
}

#[test]
fn an_occurrence_has_the_policy_of_its_schedule() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let schedule = Schedule::new("nightly", "0 3 * * *", |_| mail(HANGING));
        let schedule = schedule.retry(THREE_TIMES).attempt_timeout(SECOND);
        let _node = server.builder().schedule_with(schedule).start().await.expect("it starts");
        while server.invoices().is_empty() {
            host.sleep(HOUR).await;
        }
        host.sleep(HOUR).await;
        assert_eq!(server.attempts(HANGING), [(1, 0), (2, 3), (3, 6)]);
    });
}

#[test]
fn the_steps_of_a_saga_read_their_attempts_too() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let function = function!(|saga, partner, _| {
            let attempt =
                async || partner.call(&catga::Context::current().attempt().to_string()).await;
            let _ = saga.send(mail(1)).retry(THREE_TIMES).await;
            let _ = saga.send(Book { invoice: 2 }).retry(THREE_TIMES).await;
            saga.run("call", attempt).await
        });
        let mut app = TestApp::start(&host, function).await;
        app.power_cut().await;
        app.partner.fail_only(&["1", "2"]);
        let invoices = Invoices(server.clone());
        let node = app.builder().service(|_| invoices).start().await.expect("it starts");
        let answer = node.send(office::Flow { number: 0 }).key("k").deadline(HOUR).await;
        assert_eq!(answer, office::ok("3"));
        for invoice in [1, 2] {
            assert_eq!(server.attempts(invoice), [(1, 0), (2, 2), (3, 4)]);
        }
    });
}

/// Mails through a guard that allows one call a minute.
struct Throttled {
    server: Arc<MailServer>,
    guard: Outside<Failure<Refused>>,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "throttled")]
struct ThrottledMail(u64);

#[service]
impl Throttled {
    async fn mail(&self, ThrottledMail(invoice): ThrottledMail) -> Answer<()> {
        self.guard.call(|| self.server.call(invoice)).await?;
        Ok(())
    }

    #[subscriber(name = "throttled", each = "cluster", from = "start", retry = Retry::fixed(1, SECOND))]
    async fn issued(&self, event: &Issued) -> Answer<()> {
        self.mail(ThrottledMail(event.invoice)).await
    }
}

#[test]
fn the_wait_for_a_rate_limit_uses_up_no_attempt() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let throttled = server.clone();
        let builder = server.builder().service(|wiring| Throttled {
            server: throttled,
            guard: wiring.outside("mail").rate(Rate::per_minute(1)),
        });
        let node = builder.start().await.expect("it starts");
        let sent = server.transact(&node, |tx| {
            for invoice in 1..=4 {
                tx.send(ThrottledMail(invoice)).retry(Retry::fixed(1, SECOND));
                tx.append(Issued { invoice });
            }
        });
        sent.await.expect("sent");
        host.sleep(HOUR).await;
        assert_eq!(server.invoices().len(), 8);
    });
}

#[test]
fn a_full_queue_of_sends_uses_up_no_attempt() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let mut limits = Limits::default();
        limits.sends = 3;
        let node = server.builder().limits(limits).start().await.expect("it starts");
        let sent = server.transact(&node, |tx| {
            tx.send(mail(1)).after(10 * MINUTE);
            tx.send(mail(2)).after(10 * MINUTE);
            tx.send(Transact {}).after(MINUTE).retry(Retry::fixed(1, SECOND));
        });
        sent.await.expect("sent");
        let two_more = server.transact(&node, |tx| {
            [3, 4].into_iter().for_each(|invoice| _ = tx.send(mail(invoice)))
        });
        two_more.await.expect_err("the queue is full, also for the send of `Transact`");
        host.sleep(HOUR).await;
        assert_eq!(server.invoices().len(), 4);
    });
}

#[test]
fn a_send_for_which_the_node_never_has_room_gives_up_after_the_retry_period() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let mut limits = Limits::default();
        limits.sends = 1;
        limits.retry_period = MINUTE;
        let node = server.builder().limits(limits).start().await.expect("it starts");
        let sent =
            server.transact(&node, |tx| _ = tx.send(Transact {}).after(SECOND).retry(THREE_TIMES));
        sent.await.expect("sent");
        let too_many =
            server.transact(&node, |tx| (1..=3).for_each(|invoice| _ = tx.send(mail(invoice))));
        too_many.await.expect_err("the queue is too short, also for the send of `Transact`");
        host.sleep(2 * MINUTE).await;
        assert_eq!(node.letters().list("", 10).await.expect("listed").items.len(), 1);
    });
}

#[test]
fn a_dead_letter_outlasts_its_expiry_and_its_retry_runs() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let node = server.builder().start().await.expect("it starts");
        // The last attempt begins after 4.02 s, and fails after the expiry.
        let options: fn(SendOptions<'_>) -> SendOptions<'_> =
            |send| send.retry(THREE_TIMES).expires_after(Duration::from_millis(4028));
        server.send(&node, 1, options).await;
        host.sleep(HOUR).await;
        server.repair();
        node.letters().retry("send:mail/1").await.expect("retried");
        host.sleep(MINUTE).await;
        assert_eq!(server.invoices().len(), 4);
    });
}

#[test]
fn a_send_expires_on_time_behind_a_backlog_and_behind_its_limit() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let mut limits = Limits::default();
        limits.sends_running = 2;
        let node = server.builder().limits(limits).start().await.expect("it starts");
        let sent = server.transact(&node, |tx| {
            tx.send(mail(HANGING)).concurrency("all", 1);
            for invoice in 1000..1400 {
                tx.send(mail(invoice));
            }
        });
        sent.await.expect("sent");
        host.sleep(SECOND / 10).await;
        server.send(&node, 1, |send| send.expires_after(SECOND).keep_status(HOUR)).await;
        server
            .send(&node, 2, |send| {
                send.concurrency("all", 1).expires_after(SECOND).keep_status(HOUR)
            })
            .await;
        host.sleep(SECOND + SECOND / 10).await;
        assert!(server.invoices().len() < 300, "the backlog is still there");
        for invoice in [1, 2] {
            assert_eq!(state(&node, invoice).await, Some(SendState::Expired));
        }
    });
}

/// Reports that its provider has too many requests.
struct Busy(Arc<MailServer>);

#[service]
impl Busy {
    async fn mail(&self, ThrottledMail(invoice): ThrottledMail) -> Answer<()> {
        let _ = self.0.call(invoice).await;
        Err(Fault::new(FaultCode::Overloaded, "429").into())
    }

    #[subscriber(name = "busy", each = "cluster", from = "start", retry = THREE_TIMES)]
    async fn issued(&self, event: &Issued) -> Answer<()> {
        self.mail(ThrottledMail(event.invoice)).await
    }
}

#[test]
fn an_overload_that_a_handler_reports_is_an_ordinary_failure() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let busy = Busy(server.clone());
        let node = server.builder().service(|_| busy).start().await.expect("it starts");
        let sent = server.transact(&node, |tx| {
            tx.send(ThrottledMail(1)).retry(THREE_TIMES);
            tx.append(Issued { invoice: 2 });
        });
        sent.await.expect("sent");
        host.sleep(HOUR).await;
        for invoice in [1, 2] {
            assert_eq!(server.attempts(invoice), [(1, 0), (2, 2), (3, 4)]);
        }
    });
}
