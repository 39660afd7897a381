//! Events with flattened, tagged and untagged types, which serde buffers while decoding.

use std::net::{IpAddr, SocketAddr};

use catga::prelude::*;

use crate::command::read_back::unreadable;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Origin {
    ip: IpAddr,
    peer: Option<SocketAddr>,
    at: Timestamp,
    session: Uuid,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Device {
    Phone { at: Timestamp },
    Host { ip: IpAddr },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Place {
    Address(IpAddr),
    Name(String),
}

#[derive(Event, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[event(name = "login.seen", stream = Logins, key = user)]
struct Seen {
    user: String,
    #[serde(flatten)]
    origin: Origin,
    device: Device,
    place: Place,
}

/// Values that cannot be read back.
#[derive(Event, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[event(name = "login.noted", stream = Logins, key = user)]
struct Noted {
    user: String,
    #[serde(flatten)]
    note: Note,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Note {
    large: Option<u128>,
    #[serde(with = "catga::text")]
    text: i128,
    cleared: Option<Option<u32>>,
    mark: Option<()>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Logins {
    seen: Vec<Seen>,
    noted: Vec<Noted>,
}

#[aggregate(name = "login")]
impl Logins {
    fn seen(&mut self, event: &Seen) {
        self.seen.push(event.clone());
    }
    fn noted(&mut self, event: &Noted) {
        self.noted.push(event.clone());
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Log(Vec<Seen>, Vec<Noted>);

#[projection(name = "log", version = 1)]
impl Log {
    fn seen(&mut self, event: &Seen) {
        self.0.push(event.clone());
    }
    fn noted(&mut self, event: &Noted) {
        self.1.push(event.clone());
    }
}

#[derive(Command, Debug, Serialize, Deserialize)]
#[command(name = "login.see", reply = Logins)]
struct See(Seen);

#[derive(Command, Debug, Serialize, Deserialize)]
#[command(name = "login.note", reply = usize)]
struct Take(Noted);

#[derive(Query, Debug, Serialize, Deserialize)]
#[query(name = "login.log", reply = Log)]
struct GetLog {}

struct Door(View<Log>);

#[service]
impl Door {
    async fn see(&self, cmd: See, tx: &mut Tx) -> Answer<Logins> {
        Ok(match tx.load::<Logins>(&cmd.0.user).await? {
            Some(mut logins) => {
                logins.emit(cmd.0);
                logins.into_state()
            }
            None => tx.create(cmd.0)?.into_state(),
        })
    }

    async fn note(&self, cmd: Take, tx: &mut Tx) -> Answer<usize> {
        Ok(match tx.load::<Logins>(&cmd.0.user).await? {
            Some(mut logins) => {
                logins.emit(cmd.0);
                logins.noted.len()
            }
            None => {
                tx.append(cmd.0);
                1
            }
        })
    }

    async fn log(&self, _query: GetLog) -> Answer<Log> {
        Ok(self.0.read(Log::clone)?)
    }
}

async fn started() -> Node {
    let node = Catga::builder().service(|n| Door(n.projection())).start().await;
    node.expect("it starts")
}

fn seen(device: Device, place: Place) -> Seen {
    let origin = Origin {
        ip: "10.0.0.1".parse().expect("an address"),
        peer: Some("[::1]:80".parse().expect("an address")),
        at: Timestamp::from_millis(1_795_253_400_120),
        session: Uuid::from_u128(u128::MAX - 7),
    };
    Seen { user: "ann".into(), origin, device, place }
}

#[tokio::test]
async fn flattened_and_tagged_events_are_read_back() {
    let node = started().await;
    let ip: IpAddr = "::1".parse().expect("an address");
    let all = [
        seen(Device::Host { ip }, Place::Address(ip)),
        seen(Device::Phone { at: Timestamp::from_millis(7) }, Place::Name("home".into())),
    ];
    for (count, event) in (1..).zip(&all) {
        let logins = node.send(See(event.clone())).await.expect("it is recorded");
        assert_eq!(logins.seen, all[..count]);
    }
    let log = node.ask(GetLog {}).after(node.position()).await.expect("the view is read");
    assert_eq!(log.0, all);
}

#[tokio::test]
async fn event_that_cannot_be_read_back_is_rejected() {
    let node = started().await;
    let note = Note { large: None, text: i128::MIN, cleared: None, mark: None };
    let good = Noted { user: "ann".into(), note };
    assert_eq!(node.send(Take(good.clone())).await, Ok(1));
    let position = node.position();

    let large = Note { large: Some(7), ..good.note.clone() };
    let cleared = Note { cleared: Some(None), ..good.note.clone() };
    let marked = Note { mark: Some(()), ..good.note.clone() };
    for (note, says) in [
        (large, "`#[serde(with = \"catga::text\")]`"),
        (cleared, "read back as another value"),
        (marked, "read back as another value"),
    ] {
        for user in ["ann", "ben"] {
            let event = Noted { user: user.into(), note: note.clone() };
            let fault = unreadable(node.send(Take(event)).await);
            assert!(fault.message().contains("`login.noted`"), "{fault}");
            assert!(fault.message().contains(says), "{fault}");
        }
    }
    assert_eq!(node.position(), position, "nothing was recorded");
    assert_eq!(node.send(Take(good.clone())).await, Ok(2), "the stream goes on");
    let log = node.ask(GetLog {}).after(node.position()).await.expect("the view is read");
    assert_eq!(log.1, [good.clone(), good]);
}

#[tokio::test]
async fn published_event_that_cannot_be_read_back_is_rejected() {
    let node = started().await;
    let note = Note { large: Some(7), text: 1, cleared: None, mark: None };
    let event = Noted { user: "ann".into(), note };
    let fault = node.publish(event).await.expect_err("it cannot be read back");
    assert_eq!(fault.code(), catga::FaultCode::Unreadable);
    assert_eq!(node.position().offset, started().await.position().offset);
}
