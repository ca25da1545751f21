#!/usr/bin/perl
# Fake Grafana that does only what the supervisor can observe: it reads its port from the
# configuration, and answers health checks there. (Every Debian system has Perl.)
use strict;
use IO::Socket::INET;
my ($config) = grep { /grafana.ini$/ } @ARGV;
open(my $ini, '<', $config) or die "no $config";
my ($port) = map { /^http_port\s*=\s*(\d+)/ ? $1 : () } <$ini>;
my $door = IO::Socket::INET->new(
    LocalAddr => '127.0.0.1', LocalPort => $port, Listen => 5, ReuseAddr => 1,
) or die "cannot listen at $port: $!";
while (my $guest = $door->accept) {
    my $asked = <$guest>;
    while (<$guest>) { last if /^\r?\n$/ }
    my $answer = $asked =~ m{^GET /api/health } ? '200 OK' : '404 Not Found';
    print $guest "HTTP/1.1 $answer\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";
    close $guest;
}
