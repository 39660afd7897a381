//! A node whose sagas and sends fail until its bank is up, and the binary `catga` for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use catga::backend::Backend;
use catga::prelude::*;
use catga::{Builder, Limits, Routes};
use serde_json::Value;

use crate::{TOKEN, WAIT, serve};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place")]
struct Place {}

/// Fails while the bank is down, unless the amount is 0.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "bank.pay")]
pub(crate) struct Pay {
    pub(crate) amount: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "price.note")]
struct Note {
    price: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill.issue")]
pub(crate) struct Bill {
    pub(crate) number: u32,
    pub(crate) after_s: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Billing {
    pub(crate) is_bank_up: Arc<AtomicBool>,
    pub(crate) price: Arc<AtomicU32>,
    pub(crate) payments: Arc<AtomicU32>,
}

#[service]
impl Billing {
    async fn place(&self, _cmd: Place, saga: &Saga) -> Answer<()> {
        saga.send(Note { price: self.price.load(Relaxed) }).compensate(Pay { amount: 2 }).await?;
        saga.send(Pay { amount: 1 }).await
    }

    async fn note(&self, _cmd: Note) -> Answer<()> {
        Ok(())
    }

    async fn pay(&self, cmd: Pay) -> Answer<()> {
        if cmd.amount > 0 && !self.is_bank_up.load(Relaxed) {
            return Err(Fault::internal("the bank is down\u{1b}[2J").into());
        }
        self.payments.fetch_add(1, Relaxed);
        Ok(())
    }

    async fn bill(&self, cmd: Bill, tx: &mut Tx) -> Answer<()> {
        tx.send(Pay { amount: cmd.number })
            .after(Duration::from_secs(cmd.after_s))
            .named(&("bill", cmd.number));
        Ok(())
    }
}

impl Billing {
    pub(crate) fn builder(&self) -> Builder {
        let (mut limits, billing) = (Limits::default(), self.clone());
        limits.retry_period = Duration::from_millis(1);
        Catga::builder().limits(limits).service(|_| billing)
    }
}

pub(crate) struct Served(pub(crate) Node);

impl Served {
    pub(crate) async fn start(builder: Builder<impl Backend>) -> Self {
        let node = builder.start().await.expect("it starts");
        serve(&node, Routes::new("Shop")).await;
        Self(node)
    }

    /// Begins a saga without waiting for it.
    pub(crate) fn place(&self, key: &str, principal: &'static str) {
        let (node, key) = (self.0.clone(), key.to_owned());
        tokio::spawn(async move { node.send(Place {}).key(key).principal(principal).await });
    }

    /// Runs the words of `line`, and returns all output, which must be safe for a terminal.
    pub(crate) fn run(&self, line: &str) -> Result<String, String> {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_catga"));
        let (line, operands) = line.split_at(line.find(" -- ").unwrap_or(line.len()));
        command.env_clear().env("ADMIN_TOKEN", TOKEN).args(line.split(' '));
        let output = command
            .args(["--at", self.0.endpoint().expect("it serves")])
            .args(operands.split_whitespace())
            .output()
            .expect("it runs");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
        assert!(!text.contains(|char: char| char.is_control() && char != '\n'), "{text:?}");
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    pub(crate) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} -o json")).expect(line)).expect("JSON")
    }

    pub(crate) fn prints(&self, line: &str, part: &str) {
        let text = self.run(line).expect(line);
        assert!(text.contains(part), "{line}: {text}");
    }

    pub(crate) fn fails(&self, line: &str, part: &str) {
        let text = self.run(line).expect_err(line);
        assert!(text.contains(part), "{line}: {text}");
    }

    pub(crate) async fn lists(&self, line: &str, count: usize) {
        WAIT.until(line, || self.json(line)["items"].as_array().map(Vec::len) == Some(count)).await;
    }
}
