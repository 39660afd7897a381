//! Checks a command before it is stored in the record of a work item, so that no item is recorded whose command is too
//! large to run.

use catga_vocabulary::EncodedCommand;

use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::stored::StoredCommand;

/// Converts a command that the program has made to its form in a record.
///
/// # Errors
/// When the command is too large, or this node's handler for its name takes an unrelated Rust type.
pub(crate) fn to_stored(
    commands: &Commands,
    command: &EncodedCommand,
) -> Result<StoredCommand, String> {
    commands.check_type(command)?;
    check_size(&commands.node, command)?;
    Ok(command.into())
}

/// Rejects a command that would be too large to run.
pub(crate) fn check_size(node: &NodeContext, command: &EncodedCommand) -> Result<(), String> {
    let name = &command.name;
    let bytes = command.payload.len();
    let limit = node.limits.command_bytes;
    if bytes <= limit {
        return Ok(());
    }
    Err(format!(
        "command `{name}` has {bytes} bytes, and the limit is {limit} (`limits.command_bytes`)"
    ))
}
