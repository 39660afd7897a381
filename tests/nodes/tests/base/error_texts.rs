//! No error text outlives an erasure.

use std::fs;
use std::path::Path;
use std::time::Duration;

use catga::admin::People;
use catga::prelude::*;
use catga::resilience::Breaker;
use catga::{Limits, Outside, Personal, RootKeys};
use catga_testkit::Wait;

/// The address, as the mail server quotes it.
const QUOTE: &str = "550 <tset.liam@suniriuq>";

#[derive(Command, Serialize, Deserialize)]
#[command(name = "member.enrol", reply = Personal<String>)]
struct Enrol(String);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "member.enrolled", stream = Member, key = member)]
struct Enrolled {
    member: u32,
    address: Personal<String>,
}

#[derive(Clone, Default)]
struct Member;

#[aggregate(name = "member")]
impl Member {
    fn enrolled(&mut self, _event: &Enrolled) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "member.greet")]
struct Greet(Personal<String>);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "member.greet-in-tx")]
struct GreetInTx(Personal<String>);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "member.court")]
struct Court(Personal<String>);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "member.expel")]
struct Expel;

struct Club(People, Outside<Fault>);

impl Club {
    async fn bounce(&self, to: &Personal<String>) -> Fault {
        let (people, to) = (self.0.clone(), to.clone());
        let address = tokio::spawn(async move { people.decrypt(&to).await }).await;
        let address = address.expect("it ends").expect("it is readable").unwrap_or_default();
        let fault = Fault::internal(format!("550 <{}>", String::from_iter(address.chars().rev())));
        let (mail, error) = (self.1.clone(), fault.clone());
        // In a task, so that the open breaker postpones nothing.
        let call =
            async move { mail.call(|| std::future::ready(Err::<(), _>(error.clone()))).await };
        let _ = tokio::spawn(call).await;
        fault
    }
}

#[service]
impl Club {
    async fn enrol(&self, cmd: Enrol, tx: &mut Tx) -> Answer<Personal<String>> {
        let address: Personal<String> = tx.numbered_person(&1_u32).await?.encrypt(&cmd.0)?;
        tx.append(Enrolled { member: 1, address: address.clone() });
        tx.send(Greet(address.clone())).named("plain");
        tx.send(GreetInTx(address.clone())).named("with-tx");
        Ok(address)
    }

    async fn greet(&self, cmd: Greet) -> Answer<()> {
        Err(self.bounce(&cmd.0).await.into())
    }

    async fn greet_in_tx(&self, cmd: GreetInTx, _tx: &mut Tx) -> Answer<()> {
        panic!("{}", self.bounce(&cmd.0).await)
    }

    async fn court(&self, cmd: Court, saga: &Saga) -> Answer<()> {
        saga.send(Greet(cmd.0)).await
    }

    async fn expel(&self, _cmd: Expel, _saga: &Saga) -> Answer<()> {
        Err(Fault::internal(QUOTE).into())
    }

    #[subscriber(name = "greetings", each = "cluster", from = "start")]
    async fn enrolled(&self, event: &Enrolled) -> Result<(), Fault> {
        Err(self.bounce(&event.address).await)
    }
}

fn has_text(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_text(&entry.path(), text)),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(text),
    }
}

#[tokio::test]
async fn errors_of_background_work_are_readable_until_an_erasure() {
    let (dir, mut limits) = (tempfile::tempdir().expect("a directory"), Limits::default());
    (limits.delivery_attempts, limits.retry_period) = (1, Duration::from_secs(1));
    let builder = Catga::builder().personal_data(RootKeys::random()).limits(limits);
    let breaker = Breaker::new(1, Duration::from_secs(60));
    let builder = builder
        .service(move |n| {
            Club(n.people(), n.outside("mail").breaker_with(breaker, |_: &Fault| true))
        })
        .data_dir(dir.path());
    let node = builder.start().await.expect("it starts");
    let address = node.send(Enrol("quirinus@mail.test".into())).await.expect("enrolled");
    let _ = node.send(Court(address)).key("k").deadline(Duration::from_millis(500)).await;
    node.send(Expel).key("k").await.expect_err("it fails");

    let dead = async |name: &str| {
        node.sends().get(name).await.ok().filter(|it| it.due.is_none())?.last_error
    };
    let texts = async || {
        let letter = node.letters().with_source("greetings").all().await.ok()?.pop()?.error;
        let plain = dead("plain").await?;
        let with_tx = dead("with-tx").await?;
        let paused = node.saga::<Court>("k").status().await.ok()?.summary.reason?;
        let failed = node.saga::<Expel>("k").status().await.ok()?.answer?;
        let health = node.health().degraded.concat();
        Some([letter, plain, with_tx, paused, format!("{failed:?}"), health])
    };
    Wait::secs(20).until_async("all have failed", async || texts().await.is_some()).await;
    for text in texts().await.expect("all have failed") {
        assert!(text.contains(QUOTE), "{text}");
    }
    node.people().erase(&1_u32, "asked").await.expect("erased");
    for text in texts().await.expect("all have failed") {
        assert!(!text.contains(QUOTE) && text.contains("was erased"), "{text}");
    }
    node.shutdown().await;
    assert!(has_text(dir.path(), "member.greet") && !has_text(dir.path(), QUOTE));
}

#[tokio::test]
async fn a_late_cancel_does_not_quote_the_answer() {
    let builder = Catga::builder().service(|n| Club(n.people(), n.outside("mail")));
    let node = builder.start().await.expect("it starts");
    node.send(Expel).key("k").await.expect_err("it fails");
    let fault = node.saga::<Expel>("k").cancel("late").await.expect_err("it has answered");
    assert!(!fault.message().contains(QUOTE), "{fault}");
}

#[tokio::test]
async fn a_breaker_withholds_what_its_caller_has_decrypted_before_an_erasure() {
    let (breaker, (sender, post)) =
        (Breaker::new(1, Duration::from_secs(60)), std::sync::mpsc::channel());
    let builder = Catga::builder().personal_data(RootKeys::random()).service(move |n| {
        let post = n.outside("post").breaker_with(breaker, |_: &Fault| true);
        sender.send(post).expect("it is kept");
        Club(n.people(), n.outside("mail"))
    });
    let node = builder.start().await.expect("it starts");
    node.send(Enrol("ann@mail.test".into())).await.expect("enrolled");
    node.people().erase(&1_u32, "asked").await.expect("erased");
    let bounce = || std::future::ready(Err::<(), _>(Fault::internal(QUOTE)));
    post.recv().expect("it was wired").call(bounce).await.expect_err("it bounces");
    let health = node.health().degraded.into_iter().find(|it| it.contains("`post`"));
    let health = health.expect("the breaker is open");
    assert!(health.contains("was erased") && !health.contains(QUOTE), "{health}");
}
