module m

go 1.27

require go.etcd.io/bbolt v1.0.0

replace go.etcd.io/bbolt => ./bbolt
