// Package clienttests keeps go-redis in go.mod for the manual's examples.
package clienttests

import _ "github.com/redis/go-redis/v9"
