//! Finds the user as whom root works in a directory: its owner, or that of the directory in which it will be created.
//!
//! The kernel then keeps root from changing anything that this user could not, whatever links the directory holds, and
//! new files belong to the user from the start. Files that root has left in the directory are given to the user first.

use std::ffi::OsString;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use kvcore_types::{Error, Result};
use rustix::fs::{
    AtFlags, Dir, FileType, Gid, Mode, OFlags, Stat, Uid, fchown, fstat, open, openat, readlinkat,
    stat, statat,
};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::credentials::{User, act_as, as_process, as_user, try_act_as};
use super::platform::{SEARCH, is_proc};
use super::resources::no_thread;
use super::signals::block_signals;

/// As in Linux's own path resolution.
const MAX_LINKS: usize = 40;
/// More levels than a data directory has.
const MAX_DEPTH: usize = 5;
/// Takes the place of root's group, which a directory keeps after `chown USER`.
const NO_GROUP: u32 = 65534;
const READ: OFlags = OFlags::RDONLY.union(OFlags::CLOEXEC).union(OFlags::NONBLOCK);

/// Whose permissions the work in a directory has. The default is the process's own.
#[derive(Clone, Debug, Default)]
pub struct Owner {
    user: Option<User>,
    /// The descriptor to which a replaced path refers.
    _directory: Option<Arc<OwnedFd>>,
}

impl Owner {
    /// The owner of an absolute path, which need not exist, if this process is root. If the owner cannot search its
    /// parents, the path is replaced by one that is valid as long as the result or a clone exists. Blocks.
    ///
    /// # Errors
    /// `InvalidArgument` if one user's link leads to another's directory, or the owner cannot reach the directory.
    pub fn of(path: &mut PathBuf) -> Result<Owner> {
        as_process(|| {
            let Some(found) = Found::at(path)? else { return Ok(Owner::default()) };
            let Found { directory, status, missing, user } = found;
            let existing = path.ancestors().nth(missing.components().count()).unwrap_or(path);
            let by_descriptor = descriptor_path(&directory);
            let paths = [existing.to_owned(), by_descriptor.clone()];
            let reaches =
                move |path: PathBuf| stat(path).is_ok_and(|found| is_same_file(&found, &status));
            match on_new_thread(move || try_act_as(Some(user)).map(|_| paths.map(reaches)))? {
                Ok([true, _]) => Ok(Owner { user: Some(user), _directory: None }),
                Ok([false, true]) => {
                    *path = by_descriptor.components().chain(missing.components()).collect();
                    Ok(Owner { user: Some(user), _directory: Some(Arc::new(directory)) })
                }
                Ok([false, false]) => {
                    let cause = "root works as the directory's owner, who cannot reach it; let the owner search its parents, or mount /proc";
                    Err(Error::invalid_argument(cause).with("directory", path.display()))
                }
                Err(error) => {
                    tracing::warn!(%error, ?path, owner = user.uid, "root cannot act as the directory's owner here, and follows the links in it; run as the owner");
                    Ok(Owner::default())
                }
            }
        })
    }

    /// Makes this thread act as the owner from now on. Only for the library's threads.
    pub fn assume(&self) {
        act_as(self.user);
    }

    /// Runs `work` as the owner. Only for the library's threads.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        as_user(self.user, work)
    }

    /// As [`run`](Owner::run), for a thread that may be the host's.
    pub fn run_apart<T: Send + 'static>(
        self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        match self.user {
            Some(_) => on_new_thread(move || self.run(work))?,
            None => self.run(work),
        }
    }
}

/// For work that changes its thread's ids. A thread of the host's would lose settings such as its parent-death signal.
fn on_new_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    // `thread::scope` would allocate a handle for the host's main thread, which leak checkers report.
    let thread = thread::Builder::new().name("distkv-owner".into()).spawn(|| {
        block_signals();
        work()
    });
    thread.map_err(no_thread)?.join().map_err(|_| Error::internal("a thread panicked"))
}

/// A path that leads to an open file on Linux, whatever becomes of its name or of the main thread.
pub fn descriptor_path(file: &impl AsRawFd) -> PathBuf {
    format!("/proc/thread-self/fd/{}", file.as_raw_fd()).into()
}

/// The last directory of a path that exists.
struct Found {
    directory: OwnedFd,
    status: Stat,
    /// The rest of the path.
    missing: PathBuf,
    user: User,
}

impl Found {
    /// `None` unless this thread is root and the directory is another user's. It resolves one name at a time, to see who
    /// has made each link. A name that cannot be opened for a lasting reason counts as missing: its use reports that.
    fn at(path: &Path) -> Result<Option<Found>> {
        if !geteuid().is_root() {
            return Ok(None);
        }
        let names = |path: &Path| path.iter().rev().map(OsString::from).collect::<Vec<_>>();
        let mut rest = names(path);
        let mut authors = Vec::new();
        let start = if path.is_absolute() { "/" } else { "." };
        let mut directory = open(start, SEARCH, Mode::empty()).map_err(std::io::Error::from)?;
        while let Some(name) = rest.pop() {
            if let Some(next) = open_directory(&directory, &name, OFlags::NOFOLLOW)? {
                directory = next;
                continue;
            }
            let link = read_link(&directory, &name).filter(|_| authors.len() < MAX_LINKS);
            let Some((author, target)) = link else {
                rest.push(name);
                break;
            };
            authors.push(author);
            // The text of a link such as `/proc/PID/root` is not where it leads.
            match is_proc(&directory)
                .then(|| open_directory(&directory, &name, OFlags::empty()))
                .transpose()?
                .flatten()
            {
                Some(next) => directory = next,
                None => rest.extend(names(&target)),
            }
        }
        let status = fstat(&directory).map_err(std::io::Error::from)?;
        if let Some(author) =
            authors.into_iter().find(|user| *user != status.st_uid && is_user(*user))
        {
            let cause = "root does not follow a user's symbolic link to a directory that is not that user's; give the path that it leads to, or run as that user";
            return Err(Error::invalid_argument(cause)
                .with("directory", path.display())
                .with("user", author));
        }
        let gid = if status.st_gid == 0 { NO_GROUP } else { status.st_gid };
        let user = User { uid: status.st_uid, gid };
        let missing = rest.iter().rev().collect();
        Ok(is_user(user.uid).then_some(Found { directory, status, missing, user }))
    }
}

/// Fails in a shortage, such as of descriptors. Taking the name as missing would give root's permissions to a user's files.
fn open_directory(parent: &OwnedFd, name: &OsString, flags: OFlags) -> Result<Option<OwnedFd>> {
    match openat(parent, name, SEARCH | flags, Mode::empty()) {
        Ok(directory) => Ok(Some(directory)),
        Err(
            Errno::NOENT
            | Errno::NOTDIR
            | Errno::LOOP
            | Errno::ACCESS
            | Errno::NAMETOOLONG
            | Errno::INVAL,
        ) => Ok(None),
        Err(error) => Err(std::io::Error::from(error).into()),
    }
}

/// The user who has made a symbolic link, and its text.
fn read_link(directory: &OwnedFd, name: &OsString) -> Option<(u32, PathBuf)> {
    let link = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW).ok()?;
    let target = OsString::from_vec(readlinkat(directory, name, Vec::new()).ok()?.into_bytes());
    // The directory's owner may have replaced a link of root's meanwhile, or made a hard link to one.
    let is_certain = link.st_uid != 0 || is_only_name(directory, name, &link);
    Some((if is_certain { link.st_uid } else { fstat(directory).ok()?.st_uid }, target.into()))
}

/// Whether this is neither root nor the id that a user namespace shows for the users outside it.
fn is_user(uid: u32) -> bool {
    let has = |line: &str| {
        let numbers: Vec<u64> = line.split_whitespace().flat_map(str::parse).collect();
        matches!(numbers[..], [first, _, count] if (first..first + count).contains(&uid.into()))
    };
    let map = || std::fs::read_to_string("/proc/self/uid_map").ok();
    uid != 0 && map().is_none_or(|map| map.lines().any(has))
}

fn is_same_file(one: &Stat, other: &Stat) -> bool {
    (one.st_dev, one.st_ino) == (other.st_dev, other.st_ino)
}

/// Whether an entry is the only name of a file, and has been since `status` was read.
fn is_only_name(directory: &OwnedFd, name: impl rustix::path::Arg, status: &Stat) -> bool {
    let version = |status: &Stat| (status.st_nlink, status.st_ctime, status.st_ctime_nsec);
    let now = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW);
    status.st_nlink == 1
        && now.is_ok_and(|now| is_same_file(&now, status) && version(&now) == version(status))
}

/// Gives root's files below a directory to its owner, if this thread is root. `wanted` gets the depth, from 0, and the name
/// of each entry. Links are skipped, and so is a directory that holds only other names. Errors are ignored, since the
/// use of the file reports them. Blocks.
pub fn give_to_owner(path: &Path, wanted: &dyn Fn(usize, &str) -> bool) {
    if let Ok(Some(found)) = Found::at(path)
        && found.missing.as_os_str().is_empty()
        && let Ok(directory) = openat(&found.directory, ".", READ, Mode::empty())
    {
        give_entries(&directory, found.user, wanted, 0);
    }
}

/// Returns whether the directory is empty or has a wanted entry.
fn give_entries(
    directory: &OwnedFd,
    user: User,
    wanted: &dyn Fn(usize, &str) -> bool,
    depth: usize,
) -> bool {
    let Ok(entries) = Dir::read_from(directory) else { return false };
    let mut has_wanted = false;
    let mut has_other = false;
    let give = |name: &str| {
        let kind = |status: &Stat| FileType::from_raw_mode(status.st_mode);
        let is_candidate = |status: &Stat| match kind(status) {
            FileType::Directory => depth < MAX_DEPTH && [0, user.uid].contains(&status.st_uid),
            kind => kind.is_file() && status.st_uid == 0,
        };
        statat(directory, name, AtFlags::SYMLINK_NOFOLLOW).ok().filter(is_candidate)?;
        let entry = openat(directory, name, READ | OFlags::NOFOLLOW, Mode::empty()).ok()?;
        let status = fstat(&entry).ok().filter(is_candidate)?;
        let is_ours = match kind(&status) {
            FileType::Directory => give_entries(&entry, user, wanted, depth + 1),
            _ => is_only_name(directory, name, &status),
        };
        let uid = Uid::from_raw(user.uid);
        let gid = Gid::from_raw(user.gid);
        (is_ours && status.st_uid == 0).then(|| fchown(&entry, Some(uid), Some(gid)))
    };
    for entry in entries.map_while(std::result::Result::ok) {
        match &*entry.file_name().to_string_lossy() {
            "." | ".." | "lost+found" => {}
            name if wanted(depth, name) => {
                has_wanted = true;
                give(name);
            }
            _ => has_other = true,
        }
    }
    has_wanted || !has_other
}
