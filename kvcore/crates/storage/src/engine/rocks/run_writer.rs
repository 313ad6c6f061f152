//! Writes a run as an SST file, pair by pair. Ingesting it costs no flush and no compaction.

use std::path::PathBuf;
use std::sync::LazyLock;

use kvcore_types::Result;
use rocksdb::{Options, SstFileWriter};

use super::import::ImportDir;
#[cfg(target_os = "linux")]
use super::spool::Spool;
use super::{RocksEngine, error, options};
use crate::engine::{Content, Family, Run, RunWriter, background};

static OPTIONS: LazyLock<Options> = LazyLock::new(options::for_runs);

pub(super) struct FileWriter {
    writer: SstFileWriter<'static>,
    path: PathBuf,
    empty: bool,
    #[cfg(target_os = "linux")]
    spool: Option<Spool>,
    _import_dir: ImportDir,
}

impl FileWriter {
    pub(super) fn new(engine: &RocksEngine) -> Result<FileWriter> {
        let import_dir = ImportDir::new(engine)?;
        let writer = SstFileWriter::create(&OPTIONS);
        let path = import_dir.folder.join("run.sst");
        // A sandbox may lack `memfd_create`, hole punching or `/proc`.
        #[cfg(target_os = "linux")]
        if let Ok((spool, input)) = Spool::new(&path)
            && writer.open(input).is_ok()
        {
            return Ok(FileWriter {
                writer,
                path,
                empty: true,
                spool: Some(spool),
                _import_dir: import_dir,
            });
        }
        writer.open(&path).map_err(error::on_export)?;
        Ok(FileWriter {
            writer,
            path,
            empty: true,
            #[cfg(target_os = "linux")]
            spool: None,
            _import_dir: import_dir,
        })
    }
}

impl RunWriter for FileWriter {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.empty = false;
        background::progress(key.len() + value.len());
        #[cfg(target_os = "linux")]
        if let Some(spool) = &mut self.spool {
            spool.advance(key.len() + value.len())?;
        }
        self.writer.put(key, value).map_err(error::on_export)
    }

    fn finish(&mut self) -> Result<Option<Run>> {
        if self.empty {
            return Ok(None);
        }
        self.writer.finish().map_err(error::on_export)?;
        #[cfg(target_os = "linux")]
        if let Some(spool) = &mut self.spool {
            spool.finish()?;
        }
        let content = Content::File { path: self.path.clone(), bytes: self.writer.file_size() };
        Ok(Some(Run { family: Family::Data, content }))
    }
}
