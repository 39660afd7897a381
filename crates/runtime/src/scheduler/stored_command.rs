//! Checks a command that the program has made before the record of a job stores it, so that the job can run it later.

use catga_core::EncodedCommand;

use crate::command::Commands;
use crate::command::stored::StoredCommand;

/// Checks the type and the size of a command that the program has made, and converts it for a record.
pub(crate) fn to_stored(
    commands: &Commands,
    command: &EncodedCommand,
) -> Result<StoredCommand, String> {
    commands.check_type(command);
    check_size(commands, command).map(|()| command.into())
}

/// Rejects a command that would be too large to run.
pub(crate) fn check_size(commands: &Commands, command: &EncodedCommand) -> Result<(), String> {
    let name = &command.name;
    let bytes = command.payload.len();
    let limit = commands.node.limits.command_bytes;
    if bytes <= limit {
        return Ok(());
    }
    Err(format!(
        "command `{name}` has {bytes} bytes, and the limit is {limit} (`limits.command_bytes`)"
    ))
}
