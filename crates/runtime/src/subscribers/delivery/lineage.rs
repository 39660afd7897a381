use std::path::Path;

use catga_core::Fault;

use crate::command::Commands;
use crate::command::lineage::Lineage;
use crate::subscribers::Subscriptions;

impl Subscriptions {
    /// Gives each subscriber the lineage, before it runs. The first start after a restore extends it.
    pub(crate) async fn resume_lineage(
        &self,
        commands: &Commands,
        data_dir: Option<&Path>,
    ) -> Result<(), Fault> {
        let mut lineage = Lineage::read(&*commands.node.journal).await?;
        // An outdated release neither records nor delivers.
        if let Some(dir) = data_dir.filter(|_| commands.releases.outdated().is_none()) {
            lineage.record_restore(commands, dir).await?;
        }
        self.all.iter().for_each(|it| it.lineage.lock().clone_from(&lineage));
        Ok(())
    }
}
