//! Calls the C ABI's option setters with arbitrary values.

use distkv_abi::bootstrap_options::*;
use distkv_abi::call_options::*;
use distkv_abi::error::distkv_error;
use distkv_abi::options::*;

use crate::Input;
use crate::arguments::{address, slice, text};

/// Calls one setter, selected by the input.
pub fn set(options: *mut distkv_options, input: &mut Input<'_>) -> *mut distkv_error {
    let which = input.byte() % 33;
    let address = address(input);
    let text = text(input);
    let text = text.as_ref().map_or(std::ptr::null(), |text| text.as_ptr());
    let number = input.number();
    match which {
        0 => distkv_options_set_listen(options, address.as_ptr()),
        1 => distkv_options_set_advertise(options, address.as_ptr()),
        2 => distkv_options_add_join(options, address.as_ptr()),
        // A directory that cannot be created.
        3 => distkv_options_set_data_dir(options, c"/dev/null/none".as_ptr()),
        4 => distkv_options_set_bootstrap(options, number & 1 == 1),
        5 => distkv_options_set_partitions(options, number as u32),
        6 => distkv_options_set_replication_factor(options, number as u32),
        7 => distkv_options_set_vnodes(options, number as u32),
        8 => distkv_options_set_zone(options, text),
        9 => distkv_options_set_weight(options, f64::from_bits(number)),
        10 => distkv_options_set_memory_limit(options, number),
        11 => distkv_options_set_log_budget(options, number),
        12 => distkv_options_set_disk_reserve(options, number),
        13 => distkv_options_set_snapshot_rate(options, number),
        14 => distkv_options_set_compaction_rate(options, number),
        15 => distkv_options_set_moves_per_node(options, number as u32),
        16 => distkv_options_set_move_rate(options, number),
        17 => distkv_options_set_paused(options, number & 1 == 1),
        18 => distkv_options_set_dead_node_timeout_ms(options, number),
        19 => distkv_options_set_max_dead_fraction(options, f64::from_bits(number)),
        20 => distkv_options_set_timeout_ms(options, number as u32),
        21 => distkv_options_set_if_revision(options, number),
        22 => distkv_options_set_if_absent(options, number & 1 == 1),
        23 => distkv_options_set_consistency(options, number as i32),
        24 => distkv_options_set_prefer(options, number as i32),
        25 => distkv_options_set_prefix(options, slice(input)),
        26 => distkv_options_set_start(options, slice(input)),
        27 => distkv_options_set_end(options, slice(input)),
        28 => distkv_options_set_reverse(options, number & 1 == 1),
        29 => distkv_options_set_limit(options, number),
        30 => distkv_options_set_keys_only(options, number & 1 == 1),
        31 => distkv_options_set_heartbeat_interval_ms(options, number as u32),
        _ => distkv_options_set_election_timeout_ms(options, number as u32),
    }
}
