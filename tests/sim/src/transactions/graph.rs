//! The dependency graph of a history. The history is strictly serializable if the graph has no cycle.

use std::collections::VecDeque;
use std::fmt;

/// Why one operation must be ordered before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependency {
    /// The second overwrote the first's write.
    WriteWrite,
    /// The second read the first's write.
    WriteRead,
    /// The second overwrote what the first read.
    ReadWrite,
    /// The first returned before the second began.
    RealTime,
}

impl fmt::Display for Dependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Dependency::WriteWrite => "write-write",
            Dependency::WriteRead => "write-read",
            Dependency::ReadWrite => "read-write",
            Dependency::RealTime => "real-time",
        })
    }
}

/// The outgoing edges of each node.
pub struct Graph(Vec<Vec<(usize, Dependency)>>);

impl Graph {
    pub fn new(nodes: usize) -> Graph {
        Graph(vec![Vec::new(); nodes])
    }

    /// Adds an edge, unless it leads from a node to itself.
    pub fn add(&mut self, from: usize, to: usize, dependency: Dependency) {
        if from != to {
            self.0[from].push((to, dependency));
        }
    }

    /// A shortest cycle: its nodes, each with the edge to the next.
    pub fn cycle(&self) -> Option<Vec<(usize, Dependency)>> {
        // A topological sort leaves only the nodes on or after a cycle.
        let mut incoming = vec![0_usize; self.0.len()];
        self.0.iter().flatten().for_each(|(to, _)| incoming[*to] += 1);
        let mut ready: Vec<usize> = (0..self.0.len()).filter(|node| incoming[*node] == 0).collect();
        while let Some(node) = ready.pop() {
            for (to, _) in &self.0[node] {
                incoming[*to] -= 1;
                if incoming[*to] == 0 {
                    ready.push(*to);
                }
            }
        }
        let left = (0..self.0.len()).filter(|node| incoming[*node] > 0);
        left.filter_map(|node| self.cycle_through(node)).min_by_key(Vec::len)
    }

    /// Breadth-first search from a node back to itself.
    fn cycle_through(&self, start: usize) -> Option<Vec<(usize, Dependency)>> {
        let mut parents = vec![None; self.0.len()];
        let mut queue = VecDeque::from([start]);
        while parents[start].is_none() {
            let node = queue.pop_front()?;
            for (to, dependency) in &self.0[node] {
                if parents[*to].is_none() {
                    parents[*to] = Some((node, *dependency));
                    queue.push_back(*to);
                }
            }
        }
        let mut cycle = vec![parents[start]?];
        while cycle[0].0 != start {
            cycle.insert(0, parents[cycle[0].0]?);
        }
        Some(cycle)
    }
}
