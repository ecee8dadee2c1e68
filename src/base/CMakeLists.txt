kvd_library(kv_base
  SOURCES keyed_hash.cc log.cc logging/log_rotation.cc logging/log_writer.cc metrics.cc status.cc url.cc utf8.cc
          disk/disk_room.cc disk/hang_guard.cc disk/page_cache.cc disk/spare_room.cc
          privilege/pinned_directory.cc privilege/reach.cc privilege/run_as.cc privilege/scratch_directory.cc
          system/access.cc system/file_limit.cc system/files.cc system/machine_memory.cc system/memory_brake.cc system/network.cc
          system/process_metrics.cc system/socket_buffers.cc system/spent_pages.cc system/thread.cc system/waker.cc
  DEPS Threads::Threads absl::any_invocable
  PRIVATE_DEPS ${KVD_SPDLOG})
kvd_library(kv_dns SOURCES system/dns_service.cc DEPS kv_base PRIVATE_DEPS resolv)
