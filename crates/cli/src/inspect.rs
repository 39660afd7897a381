//! Inspects the files of stopped nodes and of backups.

use std::io::{self, BufWriter, Write};
use std::path::Path;

use catga::tools::{self, Which};
use serde_json::json;

use crate::{Done, Output};

/// Verifies the files in `dir`, or those of the backup `which`, and prints the content or the corruption of each.
pub(crate) fn verify(dir: &Path, which: Option<Which>, output: Output) -> Done {
    let files = match which {
        Some(which) => tools::verify_backup(dir, which)?,
        None => tools::verify(dir)?,
    };
    let corrupt = files.iter().filter(|file| file.found.is_err()).count();
    let json = files.iter().map(|file| {
        let (is_ok, found) = match &file.found {
            Ok(holds) => (true, holds),
            Err(why) => (false, why),
        };
        json!({ "path": file.path, "ok": is_ok, "found": found })
    });
    output.write(&json.collect(), || {
        let line = |file: &tools::FileReport| match &file.found {
            Ok(holds) => format!("ok       {}: {holds}\n", file.path.display()),
            Err(why) => format!("DAMAGED  {}: {why}\n", file.path.display()),
        };
        let lines: String = files.iter().map(line).collect();
        format!("{lines}{} files, {corrupt} damaged", files.len())
    })?;
    Ok(corrupt == 0)
}

/// Prints the journal as JSON, one line for each effect.
pub(crate) fn dump(dir: &Path) -> Done {
    tools::dump(dir, &mut BufWriter::new(io::stdout().lock()))?;
    Ok(true)
}

/// Prints the effects that the store of a stopped node has lost, one line of JSON for each.
pub(crate) fn lost_entries(dir: &Path) -> Done {
    if tools::lost_entries(dir, &mut BufWriter::new(io::stdout().lock()))? == 0 {
        writeln!(
            io::stderr(),
            "{} has no list of lost entries; keep it until its node has started again",
            dir.display()
        )?;
    }
    Ok(true)
}
