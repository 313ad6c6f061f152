//! The memory limit of the process's control group, from which the default of `memory_limit` follows.

use std::fs;
use std::path::Path;
use std::sync::OnceLock;

/// The lowest memory limit of the process's cgroup and its ancestors, in bytes. It is read once, because C and C++ create
/// default options for single calls.
pub(super) fn cgroup_memory() -> Option<u64> {
    static LIMIT: OnceLock<Option<u64>> = OnceLock::new();
    *LIMIT.get_or_init(|| {
        lowest_limit(&fs::read_to_string("/proc/self/cgroup").ok()?, Path::new("/sys/fs/cgroup"))
    })
}

fn lowest_limit(cgroups: &str, mount: &Path) -> Option<u64> {
    let limits = cgroups.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let files: &[&str] = match controllers {
            "" => &["memory.max", "memory.high"],
            "memory" => &["memory.limit_in_bytes"],
            _ => return None,
        };
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        let paths = groups.flat_map(|group| {
            files.iter().map(move |file| mount.join(controllers).join(group).join(file))
        });
        paths.filter_map(|path| fs::read_to_string(path).ok()?.trim().parse().ok()).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_either_cgroup_version_counts() {
        let mount = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("a/memory.max", "300\n"),
            ("a/b/memory.max", "max\n"),
            ("a/b/memory.high", "400\n"),
            ("memory/memory.limit_in_bytes", "200\n"),
        ] {
            let path = mount.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, limit).unwrap();
        }
        assert_eq!(lowest_limit("0::/a/b\n", mount.path()), Some(300));
        assert_eq!(lowest_limit("3:cpu:/a\n4:memory:/docker/1\n", mount.path()), Some(200));
        assert_eq!(lowest_limit("0::/\n\n::\nx", mount.path()), None);
    }
}
