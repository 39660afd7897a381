//! A release adds optional fields to a command, and gets the retry of a request that the former release has recorded.

use std::path::Path;

use catga::prelude::*;
use catga::{Builder, DataDir, FaultCode};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "repair.book", reply = String)]
struct FormerBook {
    coupon: Option<String>,
    parts: Vec<FormerPart>,
}

#[derive(Serialize, Deserialize)]
struct FormerPart {
    number: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "repair.book", reply = String)]
struct Book {
    coupon: Option<String>,
    note: Option<String>,
    parts: Vec<Part>,
    #[serde(default = "yes")]
    is_insured: bool,
}

#[derive(Serialize, Deserialize)]
struct Part {
    number: u32,
    #[serde(default)]
    is_used: bool,
}

fn yes() -> bool {
    true
}

struct Former;

#[service]
impl Former {
    async fn book(&self, _cmd: FormerBook, _tx: &mut Tx) -> Answer<String> {
        Ok("former".to_owned())
    }
}

struct Current;

#[service]
impl Current {
    async fn book(&self, _cmd: Book, _tx: &mut Tx) -> Answer<String> {
        Ok("current".to_owned())
    }
}

async fn start(dir: &Path, builder: Builder) -> Node {
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("it starts")
}

fn book(numbers: [u32; 2]) -> Book {
    let parts = numbers.map(|number| Part { number, is_used: false }).into();
    Book { coupon: None, note: None, parts, is_insured: true }
}

#[tokio::test]
async fn a_retry_with_the_defaults_of_new_fields_gets_the_first_answer() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(dir.path(), Catga::builder().service(|_| Former)).await;
    let parts = vec![FormerPart { number: 1 }, FormerPart { number: 2 }];
    node.send(FormerBook { coupon: None, parts }).key("first").await.expect("booked");
    node.shutdown().await;

    let node = start(dir.path(), Catga::builder().service(|_| Current)).await;
    assert_eq!(node.send(book([1, 2])).key("first").await, Ok("former".to_owned()));

    let with_note = Book { note: Some("urgent".to_owned()), ..book([1, 2]) };
    let uninsured = Book { is_insured: false, ..book([1, 2]) };
    for other in [with_note, uninsured, book([2, 1]), book([1, 3])] {
        let Err(Failure::Fault(fault)) = node.send(other).key("first").await else {
            panic!("another command has passed for a retry");
        };
        assert_eq!(fault.code(), FaultCode::PayloadMismatch);
    }
}
