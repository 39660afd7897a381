use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, FromRedisValue, RedisConnectionInfo, RedisError, RedisResult,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinHandle;

use crate::location::Login;

/// How long a command waits for its answer.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// An open connection, which closes when this is dropped. It never reconnects or repeats a command.
pub(crate) struct Session {
    connection: MultiplexedConnection,
    /// Reads and writes the socket.
    driver: JoinHandle<()>,
    /// Waits for a reason to close it.
    guard: Option<JoinHandle<()>>,
}

impl Session {
    /// Logs in on `stream`, and selects the database.
    pub(crate) async fn open(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        Login { user, password }: &Login,
        database: u16,
    ) -> RedisResult<Self> {
        let mut login = RedisConnectionInfo::default().set_db(database.into());
        if let Some(user) = user {
            // The client sends the user only with a password. A `nopass` user accepts any password.
            login = login.set_username(user).set_password("");
        }
        if let Some(password) = password {
            login = login.set_password(password);
        }
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(ANSWER_TIMEOUT));
        let (connection, driver) =
            MultiplexedConnection::new_with_config(&login, stream, config).await?;
        Ok(Self { connection, driver: tokio::spawn(driver), guard: None })
    }

    /// Closes the connection once `event` is ready.
    pub(crate) fn close_after(&mut self, event: impl Future<Output = ()> + Send + 'static) {
        let driver = self.driver.abort_handle();
        self.guard = Some(tokio::spawn(async move {
            event.await;
            driver.abort();
        }));
    }

    /// Sends `command`, and waits for its answer. It must be polled on the thread of the server.
    pub(crate) async fn query<T: FromRedisValue>(&self, command: &Cmd) -> RedisResult<T> {
        command.query_async(&mut self.connection.clone()).await
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.driver.is_finished()
    }

    /// Closes the connection. Commands that wait for an answer fail.
    pub(crate) fn close(&self) {
        self.driver.abort();
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.close();
        self.guard.iter().for_each(JoinHandle::abort);
    }
}

/// The server's own text, if it has answered. Without the arguments of an unknown command, which may be a password.
pub(crate) fn reason(error: &RedisError) -> String {
    let text = error.detail().map_or_else(|| error.to_string(), ToOwned::to_owned);
    text.split(", with args beginning").next().unwrap_or_default().to_owned()
}
