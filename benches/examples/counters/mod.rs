//! A service whose commands differ only in their names. Each has a route, loads an aggregate and records an event.

use catga::prelude::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "counter.raised", stream = Counter, key = id)]
pub(crate) struct Raised {
    pub(crate) id: u64,
    pub(crate) by: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Counter(pub(crate) u64);

#[aggregate(name = "counter")]
impl Counter {
    fn raised(&mut self, event: &Raised) {
        self.0 += event.by;
    }
}

macro_rules! with_commands {
    ($($handler:ident: $command:ident = $name:tt),*) => {
        use catga::Builder;
        use catga::http::{Routes, post};
        use catga::prelude::*;
        use catga::utoipa::{self, ToSchema};
        use $crate::counters::{Counter, Raised};

        $(
            #[derive(Command, Serialize, Deserialize, ToSchema)]
            #[command(name = $name, reply = u64)]
            struct $command {
                id: u64,
                by: u64,
            }
        )*

        struct Counters;

        #[service]
        impl Counters {
            $(
                async fn $handler(&self, cmd: $command, tx: &mut Tx) -> Answer<u64> {
                    let counter = tx.open::<Counter>(&cmd.id).await?;
                    Ok(counter.emit(Raised { id: cmd.id, by: cmd.by })?.0)
                }
            )*
        }

        /// Registers the handlers.
        pub fn services(builder: Builder) -> Builder {
            builder.service(|_| Counters)
        }

        /// Returns a route for each command.
        pub fn routes() -> Routes {
            Routes::new("counters")$(.route(concat!("/{id}/", $name), post::<$command>()))*
        }
    };
}

pub(crate) use with_commands;
