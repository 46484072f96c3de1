//! `tidegate state export`: writes the entries of a saved state as JSON lines or CSV.

use super::columns::{self, is_csv};
use super::saved;
use clap::Args;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use tidegate::engine::checkpoint::schema::{Input, to_json};
use tidegate::engine::saved_state::{Rows, SavedState};
use tidegate::{Error, ErrorKind, Result};

const BUFFER_BYTES: usize = 1 << 16;

/// The options of `tidegate state export`.
#[derive(Args)]
pub struct ExportArgs {
    /// Folder of a savepoint, a checkpoint or a job; or s3://BUCKET/FOLDER
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// The state, as `list` names it
    #[arg(value_name = "OPERATOR/STATE")]
    state: String,
    /// Write this file instead of standard output; CSV if its name ends in .csv
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
}

pub(super) fn run(args: &ExportArgs) -> Result<String> {
    let job = saved::open(&args.folder)?;
    let (state, rows) = saved::find(&job, &args.state)?;

    let exported = match &args.to {
        Some(file) => write_file(&state, &rows, file)
            .map(|count| format!("wrote {count} entries to {}\n", file.display())),
        None => write_json_lines(&state, &rows, &mut io::stdout().lock()).map(|_| String::new()),
    };
    match exported {
        Err(error) if error.kind() == ErrorKind::Unread => Ok(String::new()),
        Err(error) => {
            let target = args.to.as_deref().unwrap_or(Path::new("standard output")).display();
            Err(Error::user(format_args!("could not export '{}' to {target}: {error}", args.state)))
        }
        done => done,
    }
}

/// The file appears only when it is complete, because an import of half of it would lose the other half.
fn write_file(state: &SavedState<'_>, rows: &Rows, path: &Path) -> Result<u64> {
    let write = if is_csv(path) { write_csv } else { write_json_lines };

    // A rename would replace a link, a pipe or a device.
    if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
        return write(state, rows, &mut File::create(path).map_err(write_error)?);
    }

    let unfinished = path.with_added_extension(format!("{}.part", std::process::id()));
    let mut file = File::create_new(&unfinished).map_err(write_error)?;
    let written = write(state, rows, &mut file)
        .and_then(|count| fs::rename(&unfinished, path).map(|()| count).map_err(write_error));
    if written.is_err() {
        let _ = fs::remove_file(&unfinished);
    }
    written
}

fn write_error(error: io::Error) -> Error {
    if error.kind() == io::ErrorKind::BrokenPipe {
        Error::unread(error)
    } else {
        Error::external(error)
    }
}

/// Calls `visit` with each row, and returns their number.
fn each_row(
    state: &SavedState<'_>,
    rows: &Rows,
    mut visit: impl FnMut(&[u8]) -> Result,
) -> Result<u64> {
    let mut row = Vec::new();
    let mut count = 0;

    state.each(rows, &mut |entry| {
        count += 1;
        rows.write_row(entry, &mut row)?;
        visit(&row)
    })?;
    Ok(count)
}

fn write_json_lines(state: &SavedState<'_>, rows: &Rows, out: &mut dyn Write) -> Result<u64> {
    let mut lines = Vec::new();

    let count = each_row(state, rows, |row| {
        to_json(&mut Input(row), rows.shape().into(), &mut lines)?;
        lines.push(b'\n');

        if lines.len() >= BUFFER_BYTES {
            out.write_all(&lines).map_err(write_error)?;
            lines.clear();
        }
        Ok(())
    })?;

    out.write_all(&lines).map_err(write_error)?;
    Ok(count)
}

fn write_csv(state: &SavedState<'_>, rows: &Rows, out: &mut dyn Write) -> Result<u64> {
    let mut writer = csv::WriterBuilder::new().buffer_capacity(BUFFER_BYTES).from_writer(out);
    writer
        .write_record(columns::names(rows.shape()).iter().map(|(name, _)| name))
        .map_err(Error::external)?;

    let mut cells = csv::ByteRecord::new();
    let mut json = Vec::new();
    let count = each_row(state, rows, |row| {
        cells.clear();
        columns::to_cells(row, rows.shape(), &mut json, &mut |cell| cells.push_field(cell))?;
        writer.write_byte_record(&cells).map_err(Error::external)
    })?;

    writer.flush().map_err(write_error)?;
    Ok(count)
}
