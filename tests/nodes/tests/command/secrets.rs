//! Ids that no caller can predict, and what the journal keeps of passwords and private fields.

mod ids;
mod password_routes;
mod passwords;
mod recipe;
mod releases;
mod replies;

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Builder, DataDir, FaultCode, Password, Private};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use catga_tests::{TestCluster, fault};

/// Declares a release of one service, by the type of the secret field of its command.
macro_rules! release {
    ($name:ident, $secret:ty, $text:expr) => {
        mod $name {
            use super::*;

            /// Replies with a new id, and the length of the secret that the handler has got.
            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "user.register", reply = Registered, public_reply)]
            pub(super) struct Register {
                pub(super) secret: $secret,
                /// A list, whose order has a hash of its own.
                pub(super) roles: Vec<u32>,
            }

            pub(super) struct Users;

            #[service]
            impl Users {
                async fn register(&self, cmd: Register, tx: &mut Tx) -> Answer<Registered> {
                    Ok(Registered { id: tx.new_id(), length: $text(&cmd.secret).len() })
                }
            }

            pub(super) fn users() -> Builder {
                Catga::builder().service(|_| Users)
            }

            pub(super) fn register(secret: &str) -> Register {
                Register { secret: secret.to_owned().into(), roles: vec![1, 2] }
            }
        }
    };
}

release!(plain, Box<str>, str::as_bytes);
release!(private, Private<String>, Private::expose);
release!(password, Password, Password::expose);

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
struct Registered {
    id: Uuid,
    length: usize,
}

async fn start(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    builder.host(host.clone()).data_dir("/data").start().await.expect("it starts")
}
