// Separate from linux.c, because <linux/tcp.h> conflicts with <netinet/tcp.h>, whose `tcp_info` lacks the segment count.
#include <linux/tcp.h>
#include <netinet/in.h>
#include <stdint.h>
#include <sys/socket.h>

int baton_tcp_segments(int socket, uint32_t *sent, uint32_t *retransmitted) {
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) return -1;
    *sent = info.tcpi_data_segs_out;
    *retransmitted = info.tcpi_total_retrans;
    return 0;
}
