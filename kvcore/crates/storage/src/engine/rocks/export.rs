//! Exports part of a view as sorted runs in SST files.

use std::fs;
use std::iter::Peekable;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvcore_types::Result;
use rocksdb::{Options, SstFileWriter};

use super::{error, options, view};
use crate::engine::run::{Chunk, Chunks};
use crate::engine::{Content, Ranges, Run, View};

/// The size at which a new file is started.
const FILE_BYTES: u64 = 64 * 1024 * 1024;

/// Makes one file for each call of `next`. Ends after an error.
pub(super) struct FileRuns {
    chunks: Peekable<Chunks>,
    options: Options,
    dir: PathBuf,
    file_count: u64,
    failed: bool,
}

impl FileRuns {
    pub(super) fn new(view: Arc<dyn View>, ranges: Ranges, dir: &Path) -> FileRuns {
        let chunks = Chunks::new(view, ranges, view::COPY_BYTES).peekable();
        FileRuns {
            chunks,
            options: options::for_runs(),
            dir: dir.to_owned(),
            file_count: 0,
            failed: false,
        }
    }

    fn write_run(&mut self, first: &Chunk) -> Result<Run> {
        self.file_count += 1;
        let path = self.dir.join(format!("run-{:06}.sst", self.file_count));
        // Never overwrite: an existing file may be hard-linked into a database.
        super::remove_file(&path)?;
        let run = self.fill(first, &path);
        if run.is_err()
            && let Err(error) = super::remove_file(&path)
        {
            tracing::warn!(%error, "cannot remove a partial snapshot file");
        }
        run
    }

    fn fill(&mut self, first: &Chunk, path: &Path) -> Result<Run> {
        let mut writer = SstFileWriter::create(&self.options);
        writer.open(path).map_err(error::on_export)?;
        put(&mut writer, first)?;
        while writer.file_size() < FILE_BYTES {
            // Up to the end of the range; an error is left for the next call.
            let same_range =
                |next: &Result<Chunk>| next.as_ref().is_ok_and(|next| next.range == first.range);
            let Some(next) = self.chunks.next_if(same_range) else { break };
            put(&mut writer, &next?)?;
        }
        writer.finish().map_err(error::on_export)?;
        let bytes = fs::metadata(path)?.len();
        Ok(Run { family: first.family, content: Content::File { path: path.to_owned(), bytes } })
    }
}

fn put(writer: &mut SstFileWriter<'_>, chunk: &Chunk) -> Result<()> {
    for (key, value) in &chunk.pairs {
        writer.put(key, value).map_err(error::on_export)?;
    }
    Ok(())
}

impl Iterator for FileRuns {
    type Item = Result<Run>;

    fn next(&mut self) -> Option<Result<Run>> {
        if self.failed {
            return None;
        }
        let run = self.chunks.next()?.and_then(|first| self.write_run(&first));
        self.failed = run.is_err();
        Some(run)
    }
}
