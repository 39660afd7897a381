//! Stored error texts keep no personal data.

use std::fs;
use std::path::Path;
use std::time::Duration;

use catga::prelude::*;
use catga::{Limits, People, Personal, RootKeys};
use catga_testkit::Wait;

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

struct Club(People);

impl Club {
    async fn bounce(&self, to: &Personal<String>) -> Fault {
        let (people, to) = (self.0.clone(), to.clone());
        let address = tokio::spawn(async move { people.decrypt(&to).await }).await;
        let address = address.expect("it ends").expect("it is readable").unwrap_or_default();
        Fault::internal(format!("550 <{}>: mailbox is full", address.to_uppercase()))
    }
}

#[service]
impl Club {
    async fn enrol(&self, cmd: Enrol, tx: &mut Tx) -> Answer<Personal<String>> {
        let address: Personal<String> = tx.person(&1_u32).await?.encrypt(&cmd.0)?;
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
async fn errors_of_background_work_are_stored_without_personal_data() {
    let (dir, mut limits) = (tempfile::tempdir().expect("a directory"), Limits::default());
    (limits.delivery_attempts, limits.retry_period) = (1, Duration::from_secs(1));
    let builder = Catga::builder().personal_data(RootKeys::random()).limits(limits);
    let builder = builder.service(|n| Club(n.people())).data_dir(dir.path());
    let node = builder.start().await.expect("it starts");
    let address = node.send(Enrol("quirinus@mail.test".into())).await.expect("enrolled");
    let _ = node.send(Court(address)).key("k").deadline(Duration::from_millis(500)).await;

    let texts = async || {
        let letter = node.dead_letters("greetings").await.ok()?.pop()?.error;
        let plain = node.sends().get("plain").await.ok()?.last_error?;
        let with_tx = node.sends().get("with-tx").await.ok()?.last_error?;
        let paused = node.saga::<Court>("k").status().await.ok()?.summary.reason?;
        Some([letter, plain, with_tx, paused])
    };
    Wait::secs(20).until_async("all have failed", async || texts().await.is_some()).await;
    for text in texts().await.expect("all have failed") {
        assert!(text.contains("550 <[personal]>: mailbox is full"), "{text}");
    }
    node.shutdown().await;
    assert!(has_text(dir.path(), "mailbox is full") && !has_text(dir.path(), "QUIRINUS"));
}
