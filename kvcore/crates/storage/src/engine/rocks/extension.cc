// What RocksDB's C API cannot express; `extension.rs` describes it. There are no static objects with destructors.

#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <memory>
#include <string>
#include <system_error>
#include <utility>

#include "rocksdb/file_system.h"
#include "rocksdb/flush_block_policy.h"
#include "rocksdb/options.h"
#include "rocksdb/table.h"

namespace {

using namespace ROCKSDB_NAMESPACE;

// RWF_NOWAIT, which older C libraries do not define.
constexpr long kNoWait = 8;
// Verifying and decompressing a larger block takes too long for a thread that must not block.
constexpr size_t kLargestImmediateRead = size_t{128} * 1024;
// A data block holds at least this many times the length of its last key, which the index may have to repeat.
constexpr size_t kKeysPerBlock = 16;
constexpr uint64_t kIndexPartitionBytes = 4096;

std::atomic<int> blocking_calls{0};

// Counts a call that may wait for the disk.
struct BlockingCall {
    BlockingCall() { blocking_calls.fetch_add(1, std::memory_order_relaxed); }
    BlockingCall(const BlockingCall &) = delete;
    BlockingCall &operator=(const BlockingCall &) = delete;
    ~BlockingCall() { blocking_calls.fetch_sub(1, std::memory_order_relaxed); }
};

bool must_not_wait(const IOOptions &options) { return options.timeout.count() > 0; }

// In the words of RocksDB's own file system, by which `error.rs` classifies errors.
IOStatus failure(const std::string &action, const std::string &path, int error) {
    const std::string context = action + ": " + path, cause = std::generic_category().message(error);
    return error == ENOENT ? IOStatus::PathNotFound(context, cause) : IOStatus::IOError(context, cause);
}

class TableFile : public FSRandomAccessFile {
public:
    TableFile(std::string path, int descriptor) : path_(std::move(path)), descriptor_(descriptor) {}
    TableFile(const TableFile &) = delete;
    TableFile &operator=(const TableFile &) = delete;
    ~TableFile() override { close(descriptor_); }

    IOStatus Read(uint64_t offset, size_t length, const IOOptions &options, Slice *result, char *buffer,
                  IODebugContext *) const override {
        *result = Slice(buffer, 0);
        if (must_not_wait(options)) {
            iovec target{buffer, length};
            if (length > kLargestImmediateRead ||
                syscall(SYS_preadv2, long{descriptor_}, &target, 1L, offset, 0L, kNoWait) != static_cast<long>(length)) {
                return IOStatus::TimedOut();
            }
            *result = Slice(buffer, length);
            return IOStatus::OK();
        }
        const BlockingCall call;
        size_t done = 0;
        while (done < length) {
            const ssize_t count = pread(descriptor_, buffer + done, length - done, static_cast<off_t>(offset + done));
            const int error = errno;
            if (count > 0) {
                done += count;
            } else if (count == 0) {
                break;
            } else if (error != EINTR) {
                return failure("While pread offset " + std::to_string(offset) + " len " + std::to_string(length), path_, error);
            }
        }
        *result = Slice(buffer, done);
        return IOStatus::OK();
    }

    IOStatus Prefetch(uint64_t offset, size_t length, const IOOptions &options, IODebugContext *) override {
        if (must_not_wait(options)) {
            return IOStatus::OK();
        }
        const BlockingCall call;
        // Otherwise RocksDB uses a buffer of its own.
        return readahead(descriptor_, static_cast<off_t>(offset), length) == 0 ? IOStatus::OK() : IOStatus::NotSupported();
    }

    void Hint(AccessPattern pattern) override {
        if (pattern == kRandom) {
            posix_fadvise(descriptor_, 0, 0, POSIX_FADV_RANDOM);
        }
    }

private:
    std::string path_;
    int descriptor_;
};

class Files : public FileSystemWrapper {
public:
    Files() : FileSystemWrapper(FileSystem::Default()) {}
    const char *Name() const override { return "distkv.Files"; }

    IOStatus NewRandomAccessFile(const std::string &path, const FileOptions &options,
                                 std::unique_ptr<FSRandomAccessFile> *result, IODebugContext *) override {
        if (must_not_wait(options.io_options)) {
            return IOStatus::TimedOut();
        }
        const BlockingCall call;
        for (;;) {
            const int descriptor = open(path.c_str(), O_RDONLY | O_CLOEXEC), error = errno;
            if (descriptor >= 0) {
                *result = std::make_unique<TableFile>(path, descriptor);
                return IOStatus::OK();
            }
            if (error != EINTR) {
                return failure("While open a file for random read", path, error);
            }
        }
    }
};

class BlockSize : public FlushBlockPolicy {
public:
    explicit BlockSize(FlushBlockPolicy *usual) : usual_(usual) {}

    // True ends the block before this pair.
    bool Update(const Slice &key, const Slice &value) override {
        const bool is_full = usual_->Update(key, value) && bytes_ >= kKeysPerBlock * last_key_;
        bytes_ = (is_full ? 0 : bytes_) + key.size() + value.size();
        last_key_ = key.size();
        return is_full;
    }

private:
    std::unique_ptr<FlushBlockPolicy> usual_;
    size_t bytes_ = 0;
    size_t last_key_ = 0;
};

class BlockSizes : public FlushBlockPolicyFactory {
public:
    const char *Name() const override { return "distkv.BlockSizes"; }

    FlushBlockPolicy *NewFlushBlockPolicy(const BlockBasedTableOptions &options, const BlockBuilder &block) const override {
        return new BlockSize(FlushBlockBySizePolicyFactory::NewFlushBlockPolicy(options.block_size, options.block_size_deviation, block));
    }
};

} // namespace

extern "C" bool kvcore_is_reading() noexcept { return blocking_calls.load(std::memory_order_relaxed) > 0; }

// A `rocksdb_options_t` has the options as its only member.
extern "C" void kvcore_extend_database(Options *options) noexcept {
    static Env *const env = NewCompositeEnv(std::make_shared<Files>()).release();
    options->env = env;
}

extern "C" void kvcore_extend_family(Options *options) noexcept {
    if (auto *table = options->table_factory->GetOptions<BlockBasedTableOptions>()) {
        table->flush_block_policy_factory = std::make_shared<BlockSizes>();
        table->metadata_block_size = kIndexPartitionBytes;
    }
}
