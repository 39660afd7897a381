//! A job that ends badly stays as a dead letter, unless the program takes that end.

use std::path::Path;
use std::sync::Arc;

use catga::failures::SendFailed;
use catga::prelude::*;
use catga::resilience::Retry;
use catga::{Builder, DataDir, Limits, Schedule, SendState};
use catga_host::Host;
use catga_testkit::run;
use catga_tests::invoices::*;
use catga_tests::office::{self, Function, HOUR, MINUTE, Refused, SECOND, TestApp, function};
use catga_tests::{load_disk, save_disk};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.mark-failed")]
pub(super) struct MarkFailed(pub(super) u64);

/// Marks an invoice with the tenant of the job.
pub(super) struct Marker;

#[service]
impl Marker {
    async fn mark(&self, MarkFailed(invoice): MarkFailed, tx: &mut Tx) -> Answer<()> {
        let why = tx.context().tenant.as_deref().unwrap_or("failed").to_owned();
        tx.append(Marked { invoice, why });
        Ok(())
    }
}

fn builder(server: &Arc<MailServer>) -> Builder {
    server.builder().service(|_| Marker)
}

/// The errors of all dead letters.
pub(super) async fn letters(node: &Node) -> Vec<String> {
    let letters = node.letters().list("", 100).await.expect("listed").items;
    letters.into_iter().map(|letter| letter.error).collect()
}

/// The number of jobs, with the dead letters.
pub(super) async fn jobs(node: &Node) -> usize {
    node.sends().list("", 100).await.expect("listed").items.len()
}

const REFUSAL: &str = "rejected as `refused`: refused";

#[test]
fn a_rejected_job_is_a_dead_letter_until_it_is_discarded() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = builder(&server).start().await.expect("it starts");
        let sent = server.transact(&node, |tx| {
            tx.send(mail(REJECTED)).named("plain").retry(THREE_TIMES);
            tx.send(Book { invoice: REJECTED }).named("with-tx");
        });
        sent.await.expect("sent");
        host.sleep(MINUTE).await;
        assert_eq!(letters(&node).await, [REFUSAL; 2]);
        assert_eq!(server.invoices().len(), 2, "a rejection is not retried");
        assert!(node.health().findings.iter().any(|finding| finding.code == "sends-dead"));

        for id in ["send:plain", "send:with-tx"] {
            node.letters().retry(id).await.expect("retried");
        }
        host.sleep(MINUTE).await;
        assert_eq!(server.invoices().len(), 4);
        assert_eq!(letters(&node).await, [REFUSAL; 2]);
        for id in ["send:plain", "send:with-tx"] {
            node.letters().discard(id).await.expect("discarded");
        }
        assert_eq!(jobs(&node).await, 0);
    });
}

#[test]
fn a_rejection_that_is_ignored_or_kept_leaves_no_dead_letter() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = builder(&server).start().await.expect("it starts");
        server.send(&node, REJECTED, |send| send.keep_status(HOUR)).await;
        let sent = server.transact(&node, |tx| {
            tx.send(mail(REJECTED)).ignore_rejection();
            tx.send(Book { invoice: REJECTED }).ignore_rejection().or_else(MarkFailed(1));
        });
        sent.await.expect("sent");
        host.sleep(MINUTE).await;
        assert_eq!(server.invoices().len(), 3);
        assert_eq!((jobs(&node).await, marks(&node).await), (0, vec![]));
        assert_eq!(state(&node, REJECTED).await, Some(SendState::Rejected(Refused::Always)));
    });
}

#[test]
fn each_bad_end_has_one_follow_up_and_neither_a_dead_letter_nor_an_event() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let node = builder(&server).service(|_| Marks).start().await.expect("it starts");
        server
            .send(&node, 1, |send| send.retry(THREE_TIMES).keep_status(HOUR).or_else(MarkFailed(1)))
            .await;
        let sent = server.transact(&node, |tx| {
            tx.send(Book { invoice: 2 }).retry(THREE_TIMES).or_else(MarkFailed(2));
            tx.send(mail(REJECTED)).or_else(MarkFailed(3));
            tx.send(Book { invoice: REJECTED }).or_else(MarkFailed(4));
            tx.send(mail(5)).expires_after(3 * SECOND).or_else(MarkFailed(5));
            // This one runs when the server is back.
            tx.send(mail(6)).after(2 * MINUTE).or_else(MarkFailed(6));
        });
        sent.await.expect("sent");
        host.sleep(MINUTE).await;
        server.repair();
        host.sleep(5 * MINUTE).await;

        let expected = ["1: failed", "2: failed", "3: failed", "4: failed", "5: failed"];
        assert_eq!(marks(&node).await, expected);
        assert_eq!(jobs(&node).await, 0);
        assert_eq!(state(&node, 1).await, Some(SendState::Dead));
        assert!(node.events().of::<SendFailed>().page(1).await.expect("read").events.is_empty());
    });
}

#[test]
fn nothing_follows_a_job_that_is_replaced_removed_or_discarded() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let node = builder(&server).start().await.expect("it starts");
        let sent = server.transact(&node, |tx| {
            // Each is in its only attempt when it is taken away.
            for name in ["replaced", "removed", "discarded", "left"] {
                let send = tx.send(mail(HANGING)).named(name).retry(Retry::fixed(1, SECOND));
                send.attempt_timeout(10 * SECOND).or_else(MarkFailed(name.len() as u64));
            }
        });
        sent.await.expect("sent");
        host.sleep(SECOND).await;
        let changed = server.transact(&node, |tx| {
            tx.send(mail(REJECTED)).named("replaced").ignore_rejection();
            tx.unsend("removed");
        });
        changed.await.expect("changed");
        node.sends().discard("discarded").await.expect("discarded");
        host.sleep(MINUTE).await;
        assert_eq!(marks(&node).await, ["4: failed"]);
        assert_eq!(jobs(&node).await, 0);
    });
}

#[test]
fn a_follow_up_has_the_tenant_of_its_job_and_needs_no_room() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let mut limits = Limits::default();
        limits.sends = 2;
        let builder = builder(&server).separate_tenants().limits(limits);
        let node = builder.start().await.expect("it starts");
        let sent = server.transact(&node, |tx| {
            tx.send(mail(REJECTED)).named("mail").or_else(MarkFailed(1));
            tx.send(mail(REJECTED)).named("mail").or_else(MarkFailed(2)).tenant("globex");
        });
        sent.await.expect("sent");
        host.sleep(MINUTE).await;
        assert_eq!(marks(&node).await, ["1: acme", "2: globex"]);
    });
}

#[test]
fn a_follow_up_that_fails_is_a_dead_letter_of_its_own() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = builder(&server).start().await.expect("it starts");
        let follow_up =
            |tx: &mut Tx| _ = tx.send(mail(REJECTED)).or_else(Book { invoice: REJECTED });
        server.transact(&node, follow_up).await.expect("sent");
        host.sleep(MINUTE).await;
        let letters = node.letters().list("", 10).await.expect("listed").items;
        assert_eq!(Vec::from_iter(letters.iter().map(|it| &it.message)), ["invoice.book"]);
    });
}

#[test]
fn a_follow_up_that_cannot_work_is_refused_before_the_commit_or_the_start() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = builder(&server).start().await.expect("it starts");
        let refuses = async |why: &str, stage: fn(&mut Tx)| {
            let error = server.transact(&node, stage).await.expect_err("refused").to_string();
            assert!(error.contains(why), "{error}");
        };
        refuses("is a saga", |tx| _ = tx.send(Dun {}).or_else(MarkFailed(1))).await;
        refuses("two `or_else`", |tx| _ = tx.send(mail(1)).or_else(mail(2)).or_else(mail(3))).await;
        refuses("`limits.command_bytes`", |tx| {
            let text = "a".repeat(Limits::default().command_bytes);
            tx.send(mail(1)).or_else(Mail { invoice: 1, text });
        })
        .await;
        assert_eq!(jobs(&node).await, 0);

        let of_saga = Schedule::new("dun", "@daily", |_| Dun {}).or_else(|_| mail(1));
        let unhandled = Schedule::new("mail", "@daily", |_| mail(1)).or_else(|_| MarkFailed(1));
        for (schedule, why) in [(of_saga, "is a saga"), (unhandled, "`invoice.mark-failed`")] {
            let started = server.builder().schedule_with(schedule).start().await;
            let error = started.expect_err("refused").to_string();
            assert!(error.contains(why), "{error}");
        }
    });
}

#[test]
fn each_rejected_occurrence_is_a_dead_letter_unless_its_schedule_takes_it() {
    run(1, async |host| {
        host.set_wall("2027-01-01T10:00:10Z".parse::<Timestamp>().expect("a time"));
        let server = MailServer::up(&host);
        let rejected = |name| Schedule::new(name, "* * * * *", |_| mail(REJECTED));
        let mark_minute = |at: Timestamp| MarkFailed(at.as_millis() / 60_000 % 60);
        let builder = builder(&server)
            .schedule_with(rejected("plain"))
            .schedule_with(rejected("ignored").ignore_rejection())
            .schedule_with(rejected("followed").or_else(mark_minute));
        let node = builder.start().await.expect("it starts");
        host.sleep(2 * MINUTE).await;
        assert_eq!(server.invoices().len(), 6);
        assert_eq!(letters(&node).await, [REFUSAL; 2]);
        assert_eq!(marks(&node).await, ["1: failed", "2: failed"]);
    });
}

#[derive(Debug, Serialize, Deserialize)]
enum Receipt {
    #[serde(skip_serializing)]
    Unwritable,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.print", reply = Receipt)]
struct Print {}

struct Printer;

#[service]
impl Printer {
    async fn print(&self, _cmd: Print) -> Answer<Receipt> {
        Ok(Receipt::Unwritable)
    }
}

#[test]
fn a_job_whose_reply_cannot_be_encoded_has_succeeded() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = builder(&server).service(|_| Printer).start().await.expect("it starts");
        let sent = server.transact(&node, |tx| _ = tx.send(Print {}).or_else(MarkFailed(1)));
        sent.await.expect("sent");
        host.sleep(MINUTE).await;
        assert_eq!((jobs(&node).await, marks(&node).await), (0, vec![]));
    });
}

/// Sets its own schedule again, and then fails.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.renew", reply = String, error = Refused)]
struct Renew {}

struct Renewals(Arc<MailServer>, catga::NodeHandle);

#[service]
impl Renewals {
    async fn renew(&self, _cmd: Renew) -> Answer<String, Refused> {
        self.1.get()?.send(Transact {}).await.map_err(Failure::into_fault)?;
        self.0.call(1).await
    }
}

#[test]
fn a_failure_counts_although_its_attempt_has_changed_the_schedule() {
    run(1, async |host| {
        host.set_wall("2027-01-01T10:59:00Z".parse::<Timestamp>().expect("a time"));
        let server = MailServer::down(&host);
        let called = server.clone();
        let builder =
            builder(&server).service(move |wiring| Renewals(called, wiring.node_handle()));
        let node = builder.start().await.expect("it starts");
        let scheduled = server.transact(&node, |tx| {
            let hourly = Calendar::cron("0 * * * *", "UTC");
            tx.schedule("renew", hourly, Renew {}).retry(THREE_TIMES).or_else(MarkFailed(1));
        });
        scheduled.await.expect("scheduled");
        host.sleep(2 * MINUTE).await;
        assert_eq!(server.attempts(1), [(1, 0), (2, 2), (3, 4)]);
        assert_eq!(marks(&node).await, ["1: failed"]);
    });
}

const NO_SAGA: Function = function!(|_, _, _| office::REFUSED);

#[test]
fn a_restored_job_has_its_follow_up_once() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, NO_SAGA).await;
        app.dir = Some("/data");
        app.restart().await;
        let sent = app.transact(|tx| {
            tx.send(office::tell("no")).after(MINUTE).or_else(office::note("failed"));
        });
        sent.await.expect("sent");
        app.node().backup("/backups").await.expect("a backup");
        app.pass(2 * MINUTE).await;
        assert_eq!(app.notes().await, ["failed"]);

        app.restore().await;
        app.pass(2 * MINUTE).await;
        assert_eq!(app.notes().await, [""; 0], "the job is held");
        app.node().resume_restored().await.expect("resumed");
        app.pass(2 * MINUTE).await;
        assert_eq!(app.notes().await, ["failed"]);
    });
}

/// The command of [`MarkFailed`] in a release that has changed it without an upcast.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.mark-failed")]
struct MarkByText(String);

struct TextMarker;

#[service]
impl TextMarker {
    async fn mark(&self, _cmd: MarkByText, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }
}

#[test]
fn the_rehearsal_of_a_release_finds_a_follow_up_that_it_cannot_run() {
    type Configure = fn(Builder) -> Builder;

    run(1, async |host| {
        let mut app = TestApp::start_with(&host, NO_SAGA, |it| it.service(|_| Marker)).await;
        let sent =
            app.transact(|tx| _ = tx.send(office::tell("a")).after(HOUR).or_else(MarkFailed(1)));
        sent.await.expect("sent");
        app.power_cut().await;
        let releases: [(Configure, _); 3] = [
            (|same| same.service(|_| Marker), 0),
            (|without_handler| without_handler, 1),
            (|changed| changed.service(|_| TextMarker), 1),
        ];
        for (configure, failed) in releases {
            app.configure = configure;
            let rehearsal = Box::pin(app.builder().backend(app.backend()).rehearse());
            let rehearsal = rehearsal.await.expect("opened");
            let found = rehearsal.findings.iter().filter(|it| it.contains("its `or_else`"));
            assert_eq!(found.count(), failed, "{rehearsal:?}");
        }
    });
}

async fn start_golden(server: &Arc<MailServer>) -> Node {
    let data = DataDir::new("/data").segment_bytes(4096);
    builder(server).name("golden").data_dir(data).start().await.expect("it starts")
}

fn write_golden(golden: &Path) {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let node = start_golden(&server).await;
        let sent = server.transact(&node, |tx| {
            tx.send(Book { invoice: REJECTED }).named("dead");
            // Its follow-up waits for the server.
            tx.send(mail(REJECTED)).or_else(mail(1));
            tx.send(mail(REJECTED)).after(HOUR).or_else(MarkFailed(2));
            tx.send(mail(REJECTED)).after(HOUR).ignore_rejection();
        });
        sent.await.expect("sent");
        host.sleep(SECOND).await;
        node.shutdown().await;
        save_disk(&host, golden);
    });
}

/// Opens `tests/golden/follow-ups`. `GOLDEN_FOLLOW_UPS=DIR` writes such a directory.
#[test]
fn stored_jobs_keep_their_follow_ups_and_their_rejections() {
    if let Some(dir) = std::env::var_os("GOLDEN_FOLLOW_UPS") {
        write_golden(dir.as_ref());
    }
    run(2, async |host| {
        load_disk(&host, &Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/follow-ups")).await;
        host.step_wall(10 * MINUTE);
        let server = MailServer::up(&host);
        let node = start_golden(&server).await;
        host.sleep(HOUR + MINUTE).await;
        assert_eq!(server.invoices(), [1, REJECTED, REJECTED]);
        assert_eq!(marks(&node).await, ["2: failed"]);
        assert_eq!(letters(&node).await, [REFUSAL]);
        assert_eq!(jobs(&node).await, 1);
    });
}
