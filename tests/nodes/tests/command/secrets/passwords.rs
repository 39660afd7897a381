use catga_testkit::given;

use super::password::{Register, Users, register, users};
use super::*;

/// The runs have one seed, so only the secret can make their disks differ.
#[test]
fn the_disk_is_the_same_for_any_password() {
    let disk_after = |secret: &'static str, is_password: bool| {
        run(1, async |host| {
            if is_password {
                let node = start(&host, users()).await;
                node.send(register(secret)).key("k").await.expect("registered");
                node.shutdown().await;
            } else {
                let node = start(&host, private::users()).await;
                node.send(private::register(secret)).key("k").await.expect("registered");
                node.shutdown().await;
            }
            host.disk().digest()
        })
    };
    assert_eq!(disk_after("sesame", true), disk_after("barley", true));
    assert_ne!(disk_after("sesame", false), disk_after("barley", false));
}

#[test]
fn a_password_reaches_the_leader_and_a_retry_compares_only_the_other_fields() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let nodes = cluster.start_all(|_| users()).await;
        let first = nodes[1].send(register("sesame")).key("k").await.expect("registered");
        assert_eq!(first.length, 6);
        for node in &nodes {
            assert_eq!(node.send(register("another one")).key("k").await, Ok(first));
            let reordered = Register { roles: vec![2, 1], ..register("sesame") };
            assert_eq!(
                fault(node.send(reordered).key("k").await).code(),
                FaultCode::PayloadMismatch
            );
        }
    });
}

#[test]
fn the_testkit_passes_a_password_to_its_handler() {
    let then = given().when(&Users, register("sesame"));
    assert!(matches!(then.answer(), Ok(Registered { length: 6, .. })));
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Place {
    Event,
    Reply,
    Send,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "password.store", reply = Option<Password>, public_reply)]
struct Store {
    password: Password,
    place: Place,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.onboard")]
struct Onboard {
    password: Password,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "password.stored", stream = Vault, key = vault)]
struct Stored {
    vault: u32,
    password: Password,
}

#[derive(Clone, Default)]
struct Vault;

#[aggregate(name = "vault")]
impl Vault {
    fn stored(&mut self, _event: &Stored) {}
}

struct Careless;

#[service]
impl Careless {
    async fn store(&self, cmd: Store, tx: &mut Tx) -> Answer<Option<Password>> {
        match cmd.place {
            Place::Event => tx.append(Stored { vault: 1, password: cmd.password }),
            Place::Reply => return Ok(Some(cmd.password)),
            Place::Send => {
                tx.send(Register { secret: cmd.password, roles: Vec::new() });
            }
        }
        Ok(None)
    }

    async fn onboard(&self, _cmd: Onboard, _saga: &Saga) -> Answer<()> {
        Ok(())
    }
}

#[test]
fn an_event_a_reply_a_send_and_a_saga_refuse_a_password() {
    run(1, async |host| {
        let node = start(&host, users().service(|_| Careless)).await;
        let mut faults = vec![fault(node.send(Onboard { password: "sesame".into() }).await)];
        for place in [Place::Event, Place::Reply, Place::Send] {
            faults.push(fault(node.send(Store { password: "sesame".into(), place }).await));
        }
        for fault in faults {
            assert!(fault.message().contains("a `Password` is never stored"), "{fault}");
        }
    });
}
