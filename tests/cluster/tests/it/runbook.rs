//! Runs the commands of `docs/recovery.md` and `docs/reference/backups.md` against test nodes.

use std::path::Path;
use std::process::Command;

use cluster::{Cluster, binary};

const GUIDE: &str = include_str!("../../../../docs/recovery.md");
const REFERENCE: &str = include_str!("../../../../docs/reference/backups.md");

/// The sections that have commands. The tests in `recovery` run each.
#[derive(Clone, Copy)]
pub enum Section {
    Backup,
    LostDisk,
    CorruptNode,
    LostQuorum,
    Restore,
    Online,
}

const TITLES: [&str; 6] = [
    "Taking a backup",
    "Lost disk",
    "Corrupt node",
    "Lost quorum",
    "Restoring a backup",
    "Restoring more data than one node holds",
];

/// `tests/operations` runs these, on a cluster that is in use.
const ELSEWHERE: [&str; 2] = ["Undoing a bad release", "Restoring deleted keys"];

fn sections() -> Vec<(&'static str, Vec<&'static str>)> {
    let commands = |text: &'static str| {
        let blocks = text.split("```sh\n").skip(1).map(|block| block.split_once("```").unwrap().0);
        blocks.flat_map(str::lines).collect::<Vec<_>>()
    };
    [GUIDE, REFERENCE]
        .into_iter()
        .flat_map(|page| page.split("\n## "))
        .map(|text| (text.lines().next().unwrap(), commands(text)))
        .filter(|(title, commands)| !commands.is_empty() && !ELSEWHERE.contains(title))
        .collect()
}

#[test]
fn every_section_with_commands_is_known() {
    assert_eq!(Vec::from_iter(sections().iter().map(|section| section.0)), TITLES);
}

/// Runs a section, with `backups` in the place of `/backups`. Returns what it printed.
pub fn follow(section: Section, cluster: &mut Cluster, backups: &Path) -> String {
    let mut printed = String::new();
    let mut starting = Vec::<usize>::new();
    for line in &sections()[section as usize].1 {
        let (command, nth) = line.split_once("# node ").unwrap_or((line, "1"));
        let nth = nth.parse::<usize>().unwrap() - 1;
        let mut command = command
            .trim()
            .replace("/backups", backups.to_str().unwrap())
            .replace("/var/lib/distkv", cluster.nodes[nth].data_dir.to_str().unwrap());
        for (number, node) in (1..).zip(&cluster.nodes) {
            command = command.replace(&format!("10.0.0.{number}:7400"), &node.address);
        }
        let node = &mut cluster.nodes[nth];
        if command.starts_with("distkv serve") {
            let usual = format!(
                "distkv serve --listen {} --data-dir {}",
                node.address,
                node.data_dir.display()
            );
            node.set_flags(&Vec::from_iter(
                command.strip_prefix(&usual).unwrap().split_whitespace(),
            ));
            node.spawn();
            starting.push(nth);
        } else if command == "systemctl stop distkv" {
            node.stop("TERM");
        } else {
            starting.drain(..).for_each(|nth| drop(cluster.nodes[nth].wait_ready()));
            let script = format!("distkv() {{ timeout 120 \"$PROGRAM\" \"$@\"; }}; {command}");
            let mut bash = Command::new("bash");
            bash.args(["-o", "pipefail", "-c", &script])
                .env("PROGRAM", binary())
                .env("DISTKV_ENDPOINTS", cluster.endpoints());
            let output = bash.output().unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
            printed += &String::from_utf8_lossy(&output.stdout);
        }
    }
    printed
}
