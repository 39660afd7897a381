//! Takes the files of Swagger UI out of their archive, so that the library embeds each of them.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use rawzip::{CompressionMethod, ZipArchive};
use utoipa_swagger_ui_vendored::SWAGGER_UI_VENDORED;

/// RFC 1952, 2.3: deflated data, without a name or a time, from an unknown system.
const GZIP_HEADER: &[u8] = &[0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

/// Other builds of `swagger-ui-bundle.js`, which the page never loads.
const UNUSED: [&str; 3] =
    ["swagger-ui.js", "swagger-ui-es-bundle.js", "swagger-ui-es-bundle-core.js"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let archive = ZipArchive::from_slice(SWAGGER_UI_VENDORED)?;
    let mut files = Vec::new();
    for entry in archive.entries() {
        let entry = entry?;
        let path = str::from_utf8(entry.file_path().as_bytes())?;
        let name = match Vec::from_iter(path.split('/'))[..] {
            [_, "dist", name] if !entry.is_dir() && !UNUSED.contains(&name) => name,
            _ => continue,
        };
        let data = archive.get_entry(entry.wayfinder())?.data();
        let is_gzip = entry.compression_method() == CompressionMethod::DEFLATE;
        if is_gzip {
            // Zip and gzip have the same compression and checksum, so only the frame changes.
            let size = u32::try_from(entry.uncompressed_size_hint())?.to_le_bytes();
            let checksum = entry.crc32().to_le_bytes();
            fs::write(out.join(name), [GZIP_HEADER, data, &checksum, &size].concat())?;
        } else {
            fs::write(out.join(name), data)?;
        }
        files.push(format!(
            "File {{ name: {name:?}, bytes: include_bytes!({name:?}), is_gzip: {is_gzip} }},"
        ));
    }
    Ok(fs::write(out.join("swagger_files.rs"), format!("&[{}]", files.concat()))?)
}
