//! The stage of the start that notices a database that has gone back, before any work can reach another system.

use std::sync::Arc;

use catga_vocabulary::Fault;

use super::Starting;
use crate::command::Commands;
use crate::command::hold::server_check::ServerCheck;

impl Starting {
    pub(super) async fn notice_losses(&mut self, commands: &Arc<Commands>) -> Result<(), Fault> {
        // An outdated release runs no work.
        if commands.releases.outdated().is_some() {
            return Ok(());
        }
        if let Some(server) = self.parts.server.take()
            && let Some(checks) = ServerCheck::start(commands, server).await?
        {
            self.tasks.push(self.host.spawn("server-check", checks));
        }
        for checks in self.assembly.subscriptions.check_databases(commands).await? {
            self.tasks.push(self.host.spawn("database-check", checks));
        }
        Ok(())
    }
}
