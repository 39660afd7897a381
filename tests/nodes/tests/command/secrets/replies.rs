//! A retry with another password must get no recorded secret.

use super::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.log-in", reply = Uuid)]
struct LogIn {
    password: Option<Password>,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.set-password")]
struct SetPassword {
    password: Password,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.check-password", reply = bool)]
struct CheckPassword {
    password: Password,
}

struct Logins;

#[service]
impl Logins {
    async fn log_in(&self, cmd: LogIn, tx: &mut Tx) -> Answer<Uuid> {
        assert!(cmd.password.is_none(), "the call is refused before its handler runs");
        Ok(tx.new_id())
    }

    async fn set_password(&self, _cmd: SetPassword, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }

    async fn check_password(&self, cmd: CheckPassword) -> Answer<bool> {
        Ok(cmd.password.expose() == "sesame")
    }
}

fn logins() -> Builder {
    Catga::builder().service(|_| Logins)
}

#[test]
fn a_password_with_a_recorded_reply_is_refused_also_by_a_node_without_the_handler() {
    run(1, async |host| {
        let cluster = TestCluster::on_server(&host, 1, 2);
        let with_handler = cluster.start(0, logins()).await;
        let without_handler = cluster.start(1, Catga::builder().remote::<LogIn>()).await;
        for node in [&with_handler, &without_handler] {
            let log_in = LogIn { password: Some("sesame".into()) };
            let refusal = fault(node.send(log_in).key("k").await);
            for part in ["`user.log-in`", "reply `()`", "without a `Tx`", "`public_reply`"] {
                assert!(refusal.message().contains(part), "{refusal}");
            }
        }
        let guest = LogIn { password: None };
        with_handler.send(guest).key("k").await.expect("it has no password, and the key is free");
    });
}

#[test]
fn a_password_is_accepted_without_a_reply_or_without_a_tx() {
    run(1, async |host| {
        let node = start(&host, logins()).await;
        assert_eq!(node.send(SetPassword { password: "sesame".into() }).await, Ok(()));
        assert_eq!(node.send(CheckPassword { password: "sesame".into() }).await, Ok(true));
    });
}
