//! The depth and the age of backlogs, and the list of sends by their time.

use catga::admin::Pausable;
use catga::http::{Role, Routes};
use catga::resilience::Rate;
use catga::{Builder, Timestamp};
use catga_host::Host;
use catga_tests::office::*;
use serde_json::{Value, json};

use crate::fixture::{Client, Site};

const NO_SAGA: Function = function!(|_, _, _| ok(""));

struct Archive;

#[service]
impl Archive {
    #[subscriber(name = "archive", each = "cluster", from = "now")]
    async fn archive(&self, _event: &Noted) -> Result<(), String> {
        Ok(())
    }

    #[subscriber(name = "print", each = "node", from = "now")]
    async fn print(&self, _event: &Noted) -> Result<(), String> {
        Ok(())
    }
}

fn with_archive(builder: Builder) -> Builder {
    builder.service(|_| Archive)
}

/// The value of `series`, such as `catga_sends{state="waiting"}`.
fn metric(node: &Node, series: &str) -> Option<u64> {
    let text = node.metrics_text();
    text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
}

/// The number of due sends of `command`, and the seconds for which the oldest has been due.
fn send_backlog(node: &Node, command: &str) -> Option<(u64, u64)> {
    let depth = metric(node, &format!("catga_send_backlog{{command=\"{command}\"}}"))?;
    let age = metric(node, &format!("catga_send_backlog_age_seconds{{command=\"{command}\"}}"))?;
    Some((depth, age))
}

async fn admin(app: &TestApp) -> Client {
    let server = catga::http::Server::new(app.node().clone(), Routes::new("Office"));
    Client::admin(0, app.node(), server).await
}

fn by_time(command: Option<&str>) -> catga::admin::SendFilter {
    let mut filter = catga::admin::SendFilter::default();
    filter.is_by_time = true;
    filter.command = command.map(str::to_owned);
    filter
}

/// The names of all sends in the order of their times, read in pages of `limit`.
async fn names_by_time(node: &Node, command: Option<&str>, limit: usize) -> Vec<String> {
    let mut names = Vec::new();
    let mut from = Some(String::new());
    while let Some(start) = from {
        let page = node.sends().find(&by_time(command), &start, limit).await.expect("listed");
        assert!(page.items.len() == limit || page.next.is_none());
        names.extend(page.items.into_iter().map(|send| send.name));
        from = page.next;
    }
    names
}

#[test]
fn a_paused_subscriber_shows_the_depth_and_the_age_of_its_backlog() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, NO_SAGA, with_archive).await;
        let node = app.node();
        let viewer = admin(&app).await.as_role(Role::Viewer).await;
        let age = |name: &str| {
            metric(node, &format!("catga_subscriber_backlog_age_seconds{{name=\"{name}\"}}"))
        };
        for name in ["archive", "print"] {
            node.pauses().pause(Pausable::Subscriber, name, "ann", "").await.expect("paused");
        }
        // The effects of the pauses are no events of these subscribers.
        app.pass(MINUTE).await;
        assert_eq!([age("archive"), age("print")], [Some(0); 2]);

        app.publish("a", "first").await;
        app.pass(4 * MINUTE).await;
        for _ in 0..20 {
            app.publish("a", "later").await;
        }
        app.pass(MINUTE).await;
        assert_eq!([age("archive"), age("print")], [Some(300); 2]);
        assert!(metric(node, "catga_subscriber_behind{name=\"archive\"}") > Some(20));
        let listed = &viewer.json("/cluster/subscribers").await["items"][0];
        assert_eq!(listed["state"], "paused-by-operator");
        let reported = &viewer.json("/cluster/nodes").await["nodes"][0]["report"]["readers"][0];
        for shown in [listed, reported] {
            assert_eq!(shown["backlogAgeS"], 300);
            assert!(shown["behind"].as_u64() > Some(20), "{shown}");
        }

        for name in ["archive", "print"] {
            node.pauses().resume(Pausable::Subscriber, name).await.expect("resumed");
        }
        app.pass(5 * SECOND).await;
        assert!(node.subscribers().iter().all(|status| status.backlog_age.is_none()));
    });
}

#[test]
fn paused_sends_join_the_backlog_of_their_command_when_they_are_due() {
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        let node = app.node();
        let viewer = admin(&app).await.as_role(Role::Viewer).await;
        node.pauses().pause(Pausable::Sends, "tell", "ann", "").await.expect("paused");
        let sent = app.transact(|tx| {
            tx.send(tell("soon")).after(MINUTE);
            tx.send(tell("later")).after(3 * MINUTE);
            tx.send(note("not paused"));
        });
        sent.await.expect("sent");
        app.pass(30 * SECOND).await;
        assert_eq!(send_backlog(node, "tell"), None);

        // No record changes meanwhile.
        app.pass(90 * SECOND + SECOND / 2).await;
        assert_eq!(send_backlog(node, "tell"), Some((1, 60)));
        app.pass(2 * MINUTE).await;
        assert_eq!(send_backlog(node, "tell"), Some((2, 180)));
        let jobs = &viewer.json("/cluster/nodes").await["nodes"][0]["report"]["jobs"];
        assert_eq!(jobs["backlogs"], json!([{ "command": "tell", "count": 2, "ageS": 180 }]));

        node.pauses().resume(Pausable::Sends, "tell").await.expect("resumed");
        app.pass(5 * SECOND).await;
        assert_eq!(send_backlog(node, "tell"), Some((0, 0)));
    });
}

#[test]
fn only_the_leader_reports_the_sends_that_wait_for_their_key() {
    run(1, async |host| {
        let partner = Partner::new(&host);
        let office = |_| {
            let partner = partner.clone();
            Catga::builder().service(move |_| Office { partner, function: NO_SAGA })
        };
        let site = Site::three(&host, office, || Routes::new("Office")).await;
        partner.set_transaction(|tx| {
            for _ in 0..10 {
                tx.send(tell("slow")).concurrency("one", 1);
            }
            ok("")
        });
        site.nodes[0].send(Transact {}).await.expect("sent");

        // Each takes 5 s.
        host.sleep(12 * SECOND + SECOND / 2).await;
        for (number, node) in site.nodes.iter().enumerate() {
            let expected = (number == site.leader()).then_some((8, 12));
            assert_eq!(send_backlog(node, "tell"), expected);
        }
    });
}

#[test]
fn sends_are_listed_by_their_time_on_any_clock_and_by_their_command() {
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        let node = app.node();
        node.pauses().pause(Pausable::Sends, "note", "ann", "").await.expect("paused");
        // It fails, and is so large that it keeps its first pointer beside that of its retry.
        let large = "x".repeat(1000);
        app.partner.fail_only(&[&large]);
        let date = Timestamp::from_millis(host.wall_ms() + 2 * 3_600_000);
        let sent = app.transact(move |tx| {
            tx.send(tell("")).named("a-replaced").after(30 * MINUTE);
            tx.send(tell("")).named("removed").after(30 * MINUTE);
            tx.send(note("")).named("b-timer").after(3 * HOUR);
            tx.send(tell("")).named("c-date").at(date);
            tx.send(tell("")).named("d-timer").after(HOUR);
            tx.send(tell(&large)).named("e-failing");
            tx.send(note("")).named("f-due");
        });
        sent.await.expect("sent");
        let changed = app.transact(|tx| {
            tx.send(tell("")).named("a-replaced").after(4 * HOUR);
            tx.unsend("removed");
        });
        changed.await.expect("changed");
        app.pass(10 * SECOND).await;

        for limit in [1, 2, 100] {
            let all = ["f-due", "e-failing", "d-timer", "c-date", "b-timer", "a-replaced"];
            assert_eq!(names_by_time(node, None, limit).await, all);
            assert_eq!(names_by_time(node, Some("note"), limit).await, ["f-due", "b-timer"]);
        }

        let admin = admin(&app).await;
        let first = admin.json("/cluster/sends?byTime=true&command=note&limit=1").await;
        assert_eq!(first["items"][0]["name"], "f-due");
        let next = first["next"].as_str().expect("there is another page");
        let second =
            admin.json(&format!("/cluster/sends?byTime=true&command=note&from={next}")).await;
        assert_eq!(second["items"][0]["name"], "b-timer");
        for query in ["byTime=true&from=b-timer", "command=not"] {
            let reply = admin.get(&format!("/cluster/sends?{query}")).await;
            assert_eq!(reply.json["code"], "invalid-message", "{query}");
        }
    });
}

#[test]
fn pages_have_each_send_of_one_millisecond_once() {
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        let sent = app.transact(|tx| {
            for _ in 0..300 {
                tx.send(tell("")).after(HOUR);
            }
        });
        sent.await.expect("sent");
        let mut by_time = names_by_time(app.node(), None, 7).await;
        by_time.sort();
        let by_name = app.node().sends().list("", 1000).await.expect("listed").items;
        assert_eq!(by_time, Vec::from_iter(by_name.into_iter().map(|send| send.name)));
    });
}

#[test]
fn a_timer_from_before_a_downtime_is_listed_at_its_real_time() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, NO_SAGA).await;
        app.transact(|tx| _ = tx.send(tell("")).named("old").after(10 * HOUR)).await.expect("sent");
        app.power_cut().await;
        app.pass(8 * HOUR).await;
        app.restart().await;
        app.pass(MINUTE).await;
        let sent = app.transact(|tx| {
            for hours in [1, 3, 4, 5] {
                tx.send(tell("")).named(&format!("in-{hours}")).after(hours * HOUR);
            }
        });
        sent.await.expect("sent");
        let names = names_by_time(app.node(), None, 1).await;
        assert_eq!(names, ["in-1", "old", "in-3", "in-4", "in-5"]);

        // Once it is overdue, it has the place that it would have without the downtime.
        app.node().pauses().pause(Pausable::Sends, "tell", "ann", "").await.expect("paused");
        app.pass(150 * MINUTE).await;
        let names = names_by_time(app.node(), None, 1).await;
        assert_eq!(names, ["in-1", "in-3", "in-4", "in-5", "old"]);
    });
}

#[test]
fn a_repeated_compensation_names_its_saga_and_a_viewer_gets_no_key() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let late = saga.run("a", || partner.call("slow a")).compensate(tell("undo a"));
            late.within(SECOND).await
        });
        let app = TestApp::start(&host, function).await;
        app.answer().await.expect_err("the step times out");
        app.transact(|tx| _ = tx.send(tell("undo b")).after(48 * HOUR)).await.expect("sent");

        let admin = admin(&app).await;
        let viewer = admin.as_role(Role::Viewer).await;
        let sagas = async |client: &Client| -> Value {
            let page = client.json("/cluster/sends?byTime=true").await;
            let sends = page["items"].as_array().expect("a list").iter();
            sends.map(|send| send["compensatedSaga"].clone()).collect()
        };
        assert_eq!(sagas(&admin).await, json!([{ "command": "flow", "key": "k" }, null]));
        assert_eq!(sagas(&viewer).await, json!([{ "command": "flow" }, null]));
    });
}

#[test]
fn a_page_ends_early_among_the_pointers_of_many_cancelled_sends() {
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        let date = Timestamp::from_millis(host.wall_ms() + 3 * 3_600_000);
        let sent = app.transact(move |tx| {
            tx.send(tell("")).named("before").after(MINUTE);
            tx.send(tell("")).named("behind").after(2 * HOUR);
            tx.send(tell("")).named("date").at(date);
        });
        sent.await.expect("sent");
        for _ in 0..7 {
            let sent = app.transact(|tx| {
                for number in 0..300_u32 {
                    tx.send(tell("")).named(&("reminder", number)).after(HOUR);
                }
            });
            sent.await.expect("sent");
        }
        let cancelled = app.transact(|tx| {
            for number in 0..300_u32 {
                tx.unsend(&("reminder", number));
            }
        });
        cancelled.await.expect("cancelled");

        let mut from = Some(String::new());
        for expected in [&["before"][..], &["behind", "date"]] {
            let start = from.expect("a further page");
            let page = app.node().sends().find(&by_time(None), &start, 8).await.expect("listed");
            assert_eq!(Vec::from_iter(page.items.iter().map(|send| &*send.name)), expected);
            from = page.next;
        }
        assert_eq!(from, None);
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "post")]
struct Post {}

struct Postman(Outside<Failure<Refused>>);

#[service]
impl Postman {
    async fn post(&self, _cmd: Post) -> Answer<()> {
        self.0.call(|| async { Ok(()) }).await?;
        Ok(())
    }
}

#[test]
fn sends_that_a_rate_limit_has_postponed_are_a_backlog() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, NO_SAGA, |builder| {
            builder.service(|wiring| Postman(wiring.outside("mail").rate(Rate::per_hour(1))))
        })
        .await;
        let sent = app.transact(|tx| {
            for _ in 0..10 {
                tx.send(Post {});
            }
        });
        sent.await.expect("sent");
        app.pass(MINUTE + SECOND / 2).await;
        assert_eq!(send_backlog(app.node(), "post"), Some((9, 60)));
    });
}

#[test]
fn a_list_of_dead_letters_asks_the_leader_once() {
    run(1, async |host| {
        let archive = |_| with_archive(Catga::builder());
        let site = Site::three(&host, archive, || Routes::new("Office")).await;
        let follower = &site.nodes[(site.leader() + 1) % 3];
        let mut for_sends = Duration::ZERO;
        let mut for_letters = Duration::ZERO;
        for _ in 0..30 {
            let began = host.now();
            follower.sends().list("", 1).await.expect("listed");
            let between = host.now();
            follower.letters().list("", 1).await.expect("listed");
            for_sends += between.saturating_sub(began);
            for_letters += host.now().saturating_sub(between);
        }
        assert!(for_letters < for_sends * 3 / 2, "{for_letters:?} against {for_sends:?}");
    });
}
