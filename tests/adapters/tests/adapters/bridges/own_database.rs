//! Commands that transactions of PostgreSQL send, and steps that change its rows once. Inboxes use PgBouncer.

mod backlog;
mod cancels;
mod erasures;
mod golden;
mod inbox;
mod options;
mod restores;
mod rollouts;
mod steps;
mod table;
mod upkeep;

use catga::Postgres;
use catga::bridges::{Inbox, PostgresCommands};
use catga_servers::PgBouncer;
use catga_testkit::Wait;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use super::ledger::{Book, IN, Transfer};

const WAIT: Wait = Wait::secs(90).every_ms(20);

struct Database {
    pooler: PgBouncer,
    server: catga_servers::Postgres,
}

impl Database {
    fn without_schema() -> Self {
        let server = catga_servers::Postgres::start(&[]).expect("a server");
        let pooler = PgBouncer::start(&server).expect("a pooler");
        Self { pooler, server }
    }

    async fn start() -> Self {
        let database = Self::without_schema();
        database.run(Postgres::COMMANDS_SQL).await;
        database
    }

    fn commands(&self) -> PostgresCommands {
        Postgres::new(self.pooler.url()).commands()
    }

    fn inbox(&self) -> Inbox {
        Inbox::new(IN, self.commands()).command::<Book>().command::<Transfer>()
    }

    /// A client of the program, without the pooler.
    async fn client(&self) -> Client {
        let (client, connection) =
            tokio_postgres::connect(&self.server.url(), NoTls).await.expect("connected");
        tokio::spawn(connection);
        client
    }

    async fn run(&self, sql: &str) -> String {
        run(&self.client().await, sql).await
    }

    async fn wait_until(&self, sql: &str, expected: &str) {
        let client = self.client().await;
        WAIT.until_async(sql, async || run(&client, sql).await == expected).await;
    }

    async fn wait_until_taken(&self) {
        self.wait_until("select count(*) from catga.commands", "0").await;
    }
}

/// The first column of all rows, separated by spaces.
async fn run(client: &Client, sql: &str) -> String {
    let messages = client.simple_query(sql).await.expect(sql);
    let values = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    values.collect::<Vec<_>>().join(" ")
}

/// The statement that books the numbers from `first` to `last`. The last digit is the key.
fn books(first: u64, last: u64) -> String {
    format!(
        "select catga.send('ledger.book', (n % 10)::text, json_build_object('account', 'a' || n, 'number', n))
         from generate_series({first}, {last}) n"
    )
}
